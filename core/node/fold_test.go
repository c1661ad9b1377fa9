package node

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/node/buckets"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/store"
	"ursula/core/store/namespace"
	"ursula/core/stream"
	"ursula/core/stream/fold"
	"ursula/integration/lib/testtier"
)

const table stream.Name = "docs/table"

// rows returns whole updates of the rows [from, to).
func rows(from, to, version int) string {
	var all strings.Builder
	for key := from; key < to; key++ {
		fmt.Fprintf(&all, `{"type":"t","key":"%d","value":{"v":%d},"headers":{"operation":"update"}}`+",\n", key, version)
	}
	return all.String()
}

// fillTable creates a stream, writes 100 rows ten times, and returns the messages.
func fillTable(t *testing.T, n *Node, c *stream.Command) (history string) {
	t.Helper()
	mustCreate(t, n, c)
	for version := range 10 {
		history += rows(0, 100, version)
	}
	mustAppend(t, n, addition(c.Name, jsonType, []byte(history)))
	settled()
	return history
}

func compacting(t *testing.T, n *Node) {
	t.Helper()
	if err := n.Buckets().Create(t.Context(), "docs", namespace.Settings{CompactState: true}); err != nil {
		t.Fatal(err)
	}
}

func readPage(t *testing.T, n *Node, name stream.Name, q store.ReadRequest) (content string, page *store.Page, err error) {
	if page, err = n.Read(t.Context(), name, q); err != nil {
		return "", nil, err
	}
	defer page.Release()
	for err = page.Advance(t.Context()); err == nil; err = page.Advance(t.Context()) {
		content += string(bytes.Join(page.Parts, nil))
	}
	if err != io.EOF {
		return content, page, err
	}
	return content, page, nil
}

// wantStart checks what a new reader gets, in one page and in small ones.
func wantStart(t *testing.T, n *Node, name stream.Name, want string) stream.Info {
	t.Helper()
	got, whole, err := readPage(t, n, name, store.ReadRequest{Earliest: true, Max: 1 << 30})
	if err != nil || got != want || !whole.AtTail {
		t.Fatalf("%s: %d bytes, want %d: %v\n%.300s", name, len(got), len(want), err, got)
	}
	q := store.ReadRequest{Earliest: true, Max: uint64(max(1000, len(want)/20)), Limited: true}
	for got = ""; ; {
		part, page, err := readPage(t, n, name, q)
		if err != nil || uint64(len(part)) > q.Max || page.Info.At(page.Next).String() <= q.From.String() {
			t.Fatalf("%s: %d bytes after %s: %v", name, len(part), q.From, err)
		}
		if got, q.From, q.Earliest = got+part, page.Info.At(page.Next), false; page.AtTail {
			break
		}
	}
	if got != want {
		t.Fatalf("%s: %d bytes in small pages, want %d", name, len(got), len(want))
	}
	return whole.Info
}

func retentionPass() {
	time.Sleep(buckets.RetainEvery)
	settled()
}

func TestNewReadersGetTheFold(t *testing.T) {
	onEachEngine(t, func(t *testing.T, n *Node) {
		compacting(t, n)
		history := fillTable(t, n, creation(table, jsonType))
		mustAppend(t, n, addition(table, jsonType, []byte(rows(0, 20, 10))))
		settled()
		info := wantStart(t, n, table, rows(0, 100, 9)+rows(0, 20, 10))
		wantContent(t, n, table, history+rows(0, 20, 10))
		if got, _, err := readPage(t, n, table, store.ReadRequest{Earliest: true, Max: 100}); err != nil || got != rows(0, 100, 9) {
			t.Errorf("without a client's limit: %d bytes, %v", len(got), err)
		}

		inside := store.ReadRequest{From: info.At(info.Fold.Start() + 1), Max: 1 << 20}
		if _, _, err := readPage(t, n, table, inside); !errors.Is(err, stream.ErrOffset) {
			t.Errorf("inside a message: %v", err)
		}
		inside.From.Position = info.Fold.Start() + uint64(len(rows(0, 1, 9)))
		mustAppend(t, n, addition(table, jsonType, []byte(rows(0, 100, 11))))
		settled()
		wantStart(t, n, table, rows(0, 100, 11))
		if _, _, err := readPage(t, n, table, inside); !errors.Is(err, stream.ErrForeignOffset) {
			t.Errorf("inside the previous fold: %v", err)
		}

		configure(t, n, `{"compact_state":null}`)
		settled()
		wantStart(t, n, table, history+rows(0, 20, 10)+rows(0, 100, 11))
		configure(t, n, `{"compact_state":true}`)
		settled()
		wantStart(t, n, table, rows(0, 100, 11))
		mustDelete(t, n, table)
		if err := n.Buckets().Delete(t.Context(), "docs"); err != nil {
			t.Error(err)
		}
	})
}

func TestRetentionKeepsLiveRows(t *testing.T) {
	onEachEngine(t, func(t *testing.T, n *Node) {
		compacting(t, n)
		fillTable(t, n, creation(table, jsonType))
		events := strings.Repeat(`{"event":"click"},`+"\n", 1000)
		for name, data := range map[stream.Name]string{"docs/log": events, "docs/small": rows(0, 30, 0), "docs/late": events + rows(0, 30, 0)} {
			mustCreate(t, n, creation(name, jsonType))
			mustAppend(t, n, addition(name, jsonType, []byte(data)))
		}
		configure(t, n, `{"keep_bytes":190}`)
		retentionPass()
		wantStart(t, n, "docs/log", events[:190])
		wantStart(t, n, "docs/small", rows(0, 30, 0))
		wantStart(t, n, "docs/late", events+rows(0, 30, 0))
		info := wantStart(t, n, table, rows(0, 100, 9))
		if info.Tail-info.First > 190 {
			t.Errorf("%d bytes are retained", info.Tail-info.First)
		}
		if got, _, err := readPage(t, n, table, store.ReadRequest{From: info.Beginning(), Max: 1 << 20}); err != nil || got != rows(0, 100, 9) {
			t.Errorf("from the offset that a 410 suggests: %d bytes, %v", len(got), err)
		}

		if err := publish(t.Context(), n, table, info.Tail, "the application's"); err != nil {
			t.Fatal(err)
		}
		wantStart(t, n, table, rows(0, 100, 9))
		for _, fork := range []stream.Name{"docs/fork", "v1/fork"} {
			c := forking(n, fork, table, stream.CurrentTail, 0)
			c.Data = []byte(strings.TrimSuffix(rows(0, 1, 10), ",\n"))
			mustFork(t, n, c)
			wantStart(t, n, fork, rows(0, 100, 9)+rows(0, 1, 10))
		}
		if _, err := n.Create(t.Context(), forking(n, "docs/early", "docs/small", uint64(len(rows(0, 29, 0))), 0)); !errors.Is(err, stream.ErrTrimmed) {
			t.Errorf("a fork before the fold: %v", err)
		}

		configure(t, n, `{"compact_state":null}`)
		mustAppend(t, n, addition("docs/small", jsonType, []byte(strings.Repeat(rows(0, 10, 1), 4))))
		retentionPass()
		if info := wantStart(t, n, "docs/small", rows(10, 30, 0)+rows(0, 10, 1)); info.Tail-info.First > 190 {
			t.Errorf("without the setting, %d bytes are retained", info.Tail-info.First)
		}
	})
}

func TestKeepDaysKeepsOldRows(t *testing.T) {
	testtier.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		n := open(t, small(t, faultfs.New(), Memory))
		compacting(t, n)
		configure(t, n, `{"keep_days":1}`)
		fillTable(t, n, creation(table, jsonType))
		// These rows are too few for a fold of their own.
		mustAppend(t, n, addition(table, jsonType, []byte(rows(0, 10, 10))))
		time.Sleep(28 * time.Hour)
		if info := wantStart(t, n, table, rows(10, 100, 9)+rows(0, 10, 10)); info.First != info.Tail {
			t.Errorf("%d bytes are retained", info.Tail-info.First)
		}
		closeNode(t, n)
	})
}

func TestAClientsTrimReplacesTheFoldByItsSnapshot(t *testing.T) {
	onEachEngine(t, func(t *testing.T, n *Node) {
		compacting(t, n)
		at := uint64(len(fillTable(t, n, creation(table, jsonType))))
		if err := trim(t.Context(), n, table, at); !errors.Is(err, stream.ErrNoSnapshot) {
			t.Errorf("a trim with only a fold: %v", err)
		}
		if err := errors.Join(publish(t.Context(), n, table, at, "all rows"), trim(t.Context(), n, table, at)); err != nil {
			t.Fatal(err)
		}
		configure(t, n, `{"keep_bytes":100}`)
		mustAppend(t, n, addition(table, jsonType, []byte(rows(100, 300, 0))))
		retentionPass()
		if _, _, err := readPage(t, n, table, store.ReadRequest{Earliest: true, Max: 1 << 20}); !errors.Is(err, stream.ErrTrimmed) {
			t.Errorf("a new reader is not sent to the snapshot: %v", err)
		}
		if info, err := n.Head(t.Context(), table); err != nil || info.Fold != nil || info.First != at {
			t.Errorf("fold %+v, first %d, %v", info.Fold, info.First, err)
		}
	})
}

func TestAStreamPastTheLimitStaysWhole(t *testing.T) {
	testtier.Large(t)
	synctest.Test(t, func(t *testing.T) {
		o := small(t, faultfs.New(), Memory)
		o.Watermarks.Reject, o.PieceBytes = 64<<20, 0
		n := open(t, o)
		compacting(t, n)
		configure(t, n, `{"keep_bytes":100}`)
		mustCreate(t, n, creation(table, jsonType))
		history := strings.ReplaceAll(rows(0, 17, 0), `"v":0`, `"v":"`+strings.Repeat("x", fold.MaxBytes/16)+`"`)
		mustAppend(t, n, addition(table, jsonType, []byte(history)))
		retentionPass()
		if info, err := n.Head(t.Context(), table); err != nil || info.Fold == nil || *info.Fold != (stream.Fold{TooLarge: true}) || info.First != 0 {
			t.Errorf("fold %+v, first %d, %v", info.Fold, info.First, err)
		}
		closeNode(t, n)
	})
}

func TestFoldsRenewNoTTLAndOutliveRestarts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := small(t, faultfs.New(), RaftWAL)
		n := open(t, o)
		if err := n.Buckets().Create(t.Context(), "docs", namespace.Settings{}); err != nil {
			t.Fatal(err)
		}
		mortal := creation("docs/mortal", jsonType)
		mortal.Expiry.TTL = 80
		fillTable(t, n, mortal)
		for i := range 8 { // more than the cache holds
			fillTable(t, n, creation(stream.Name(fmt.Sprint("docs/", i)), jsonType))
		}
		before, _ := n.Head(t.Context(), mortal.Name)
		configure(t, n, `{"compact_state":true,"keep_bytes":100}`)
		settled()
		if info, err := n.Head(t.Context(), mortal.Name); err != nil || !info.NeedsFold() || info.Touched != before.Touched {
			t.Errorf("fold %+v, used at %d and %d: %v", info.Fold, before.Touched, info.Touched, err)
		}
		closeNode(t, n)
		n = open(t, o)
		for i := range 8 {
			wantStart(t, n, stream.Name(fmt.Sprint("docs/", i)), rows(0, 100, 9))
		}
		closeNode(t, n)
	})
}

func TestFoldsFromEveryNode(t *testing.T) {
	onTrio(t, scattered, func(t *testing.T, c *trio) {
		compacting(t, c.peers[0].Node)
		n := c.without(table).Node
		fillTable(t, n, creation(table, jsonType))
		configure(t, n, `{"keep_bytes":100}`)
		retentionPass()
		mustAppend(t, n, addition(table, jsonType, []byte(rows(0, 1, 10))))
		mustFork(t, n, forking(n, "docs/fork", table, stream.CurrentTail, 0))
		for _, p := range c.peers {
			for _, name := range []stream.Name{table, "docs/fork"} {
				if info := wantStart(t, p.Node, name, rows(0, 100, 9)+rows(0, 1, 10)); info.First == 0 {
					t.Errorf("%s is not trimmed", name)
				}
			}
		}
	})
}

// The offset has position 0, so it also reads as one of release 0.1.
func TestAMigratedStreamCanBeReadFromTheOffsetOfItsFold(t *testing.T) {
	withLossyNode(t, asItIs, func(n *lossyNode) {
		configure(n.t, n.Node, `{"compact_state":true,"keep_bytes":100}`)
		c := creation(table, jsonType)
		c.History = stream.LegacyHistory()
		mustCreate(n.t, n.Node, c)
		mustAppend(n.t, n.Node, addition(table, jsonType, []byte(rows(0, 10, 0)+rows(0, 10, 1))))
		retentionPass()
		info := n.info(table)
		from, err := stream.ParseOffset(info.Beginning().String())
		if err != nil || !info.Legacy() || !info.NeedsFold() {
			n.t.Fatalf("%+v: %v", info, err)
		}
		if got, _, err := readPage(n.t, n.Node, table, store.ReadRequest{From: from, Max: 1 << 20}); err != nil || got != rows(0, 10, 1) {
			n.t.Errorf("from the offset that a 410 suggests: %q, %v", got, err)
		}
	})
}
