package node

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold/audit"
	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/store"
	"ursula/core/store/namespace"
	"ursula/core/stream"
)

// lossyObjects do not find the objects that a test has lost.
type lossyObjects struct {
	Objects
	lost *sync.Map
}

func (o lossyObjects) Get(ctx context.Context, key string, dst []byte, offset int64) (int, error) {
	if _, lost := o.lost.Load(key); lost {
		return 0, objstore.ErrNotFound
	}
	return o.Objects.Get(ctx, key, dst, offset)
}

// lossyNode has a bucket "docs" without settings. Its objects are not compacted.
type lossyNode struct {
	*Node
	t    *testing.T
	lost sync.Map
}

func withLossyNode(t *testing.T, tune func(*Options), test func(n *lossyNode)) {
	synctest.Test(t, func(t *testing.T) {
		o, n := small(t, faultfs.New(), Memory), &lossyNode{t: t}
		objects := o.Objects
		o.Groups, o.Shards, o.Objects = 1, 1, func() (Objects, error) {
			b, err := objects()
			return lossyObjects{b, &n.lost}, err
		}
		tune(&o)
		n.Node = open(t, o)
		defer closeNode(t, n.Node)
		if err := n.Buckets().Create(t.Context(), "docs", namespace.Settings{}); err != nil {
			t.Fatal(err)
		}
		test(n)
	})
}

func asItIs(*Options) {}

func (n *lossyNode) info(name stream.Name) stream.Info {
	n.t.Helper()
	info, err := n.Head(n.t.Context(), name)
	if err != nil {
		n.t.Fatal(err)
	}
	return info
}

// evict appends to another stream until a stream's bytes are only in objects, and returns the first
// of these.
func (n *lossyNode) evict(name stream.Name) coldobject.ID {
	n.t.Helper()
	info := n.info(name)
	for i := 0; ; i++ {
		var plan stream.Plan
		n.group(name).View(func(m *stream.Machine) { plan, _ = m.InheritedPlan(name, info.ID, info.First, info.Tail) })
		if last := plan.Spans[len(plan.Spans)-1]; last.Cold != nil {
			return coldobject.Of(0, plan.Spans[0].Cold.Object)
		}
		filler := creation(stream.Name(fmt.Sprint("v1/", info.ID, "-", i)), octets)
		filler.Data = make([]byte, smallWatermarks.Flush/4)
		mustCreate(n.t, n.Node, filler)
		synctest.Wait()
	}
}

// withLostFold runs a test on a stream whose fold is in a lost object, and whose history is not.
func withLostFold(t *testing.T, settings string, test func(n *lossyNode, history string, lost coldobject.ID)) {
	withLossyNode(t, asItIs, func(n *lossyNode) {
		history := fillTable(n.t, n.Node, creation(table, jsonType))
		n.evict(table)
		configure(n.t, n.Node, settings)
		settled()
		lost := n.evict(table.Fold())
		n.lost.Store(lost.Key(), nil)
		test(n, history, lost)
	})
}

func TestALostFoldOfAWholeHistoryIsNoLoss(t *testing.T) {
	const compact = `{"compact_state":true}`
	t.Run("readers get the history", func(t *testing.T) {
		withLostFold(t, compact, func(n *lossyNode, history string, _ coldobject.ID) {
			fold := n.info(table).Fold
			if _, _, err := readPage(n.t, n.Node, table, store.ReadRequest{Earliest: true, Max: 1 << 20}); !errors.Is(err, store.ErrFoldLost) {
				t.Errorf("the read that finds the loss: %v", err)
			}
			if info := wantStart(n.t, n.Node, table, history); info.Fold != nil {
				t.Errorf("the page names the fold %+v", info.Fold)
			}
			inside := store.ReadRequest{From: stream.Offset{Position: fold.Start(), Incarnation: fold.ID}, Max: 1 << 20}
			if _, _, err := readPage(n.t, n.Node, table, inside); !errors.Is(err, stream.ErrForeignOffset) {
				t.Errorf("inside the fold: %v", err)
			}
		})
	})
	t.Run("the audit has it computed again", func(t *testing.T) {
		withLostFold(t, compact, func(n *lossyNode, _ string, lost coldobject.ID) {
			ctx, stop := context.WithCancel(n.t.Context())
			defer stop()
			auditor, options := new(audit.Auditor), n.Cold().Audit
			options.Every, options.Log = time.Second, n.options.Logger
			go auditor.Run(ctx, options)
			auditor.NotFound(lost.Key())
			time.Sleep(10 * time.Second)
			wantStart(n.t, n.Node, table, rows(0, 100, 9))
		})
	})
	t.Run("so does the next fold", func(t *testing.T) {
		withLostFold(t, compact, func(n *lossyNode, _ string, _ coldobject.ID) {
			mustAppend(n.t, n.Node, addition(table, jsonType, []byte(rows(0, 50, 10)+rows(0, 50, 11))))
			settled()
			wantStart(n.t, n.Node, table, rows(50, 100, 9)+rows(0, 50, 11))
		})
	})
	t.Run("and the first trim", func(t *testing.T) {
		withLostFold(t, compact, func(n *lossyNode, _ string, _ coldobject.ID) {
			configure(n.t, n.Node, `{"keep_bytes":100}`)
			retentionPass()
			if info := wantStart(n.t, n.Node, table, rows(0, 100, 9)); info.First == 0 {
				t.Error("the stream is not trimmed")
			}
		})
	})
}

func TestALostFoldOfATrimmedStreamStopsNothingElse(t *testing.T) {
	withLostFold(t, `{"compact_state":true,"keep_bytes":20000}`, func(n *lossyNode, _ string, lost coldobject.ID) {
		t, before := n.t, n.info(table)
		n.folder.SetLost(map[coldobject.ID]bool{lost: true})
		mustAppend(t, n.Node, addition(table, jsonType, []byte(strings.Repeat(rows(0, 10, 10), 30))))
		var healthy []stream.Name
		for i := range 40 { // more than are trimmed at once
			healthy = append(healthy, stream.Name(fmt.Sprint(table, i)))
			c := creation(healthy[i], jsonType)
			c.Data = []byte(strings.Repeat(rows(0, 10, 0), 10))
			mustCreate(t, n.Node, c)
			synctest.Wait()
		}
		configure(t, n.Node, `{"keep_bytes":100}`)
		retentionPass()
		for _, name := range healthy {
			if info := wantStart(t, n.Node, name, rows(0, 10, 0)); info.First == 0 {
				t.Errorf("%s is not trimmed", name)
			}
		}
		if _, _, err := readPage(t, n.Node, table, store.ReadRequest{Earliest: true, Max: 1 << 20}); !manifest.IsLost(err) {
			t.Errorf("a new reader: %v", err)
		}
		if now := n.info(table); *now.Fold != *before.Fold || now.First != before.First || now.First == 0 {
			t.Errorf("fold %+v from %d became %+v from %d", before.Fold, before.First, now.Fold, now.First)
		}

		n.lost.Clear()
		n.folder.SetLost(nil)
		time.Sleep(5 * time.Minute)
		if info := wantStart(t, n.Node, table, rows(10, 100, 9)+rows(0, 10, 10)); info.Tail-info.First > 100 {
			t.Errorf("after the object is back, %d bytes are retained", info.Tail-info.First)
		}
	})
}

// A restore that has lost a table of the manifest may leave a stream without the content of its
// fold.
func TestAFoldWithoutContentIsLost(t *testing.T) {
	for _, retention := range []string{"null", "20000"} {
		withLossyNode(t, asItIs, func(n *lossyNode) {
			t := n.t
			configure(t, n.Node, `{"compact_state":true,"keep_bytes":`+retention+`}`)
			history := fillTable(t, n.Node, creation(table, jsonType))
			retentionPass()
			mustDelete(t, n.Node, table.Fold())
			got, _, err := readPage(t, n.Node, table, store.ReadRequest{Earliest: true, Max: 1 << 20})
			before := n.info(table)
			if before.NeedsFold() && !manifest.IsLost(err) || !before.NeedsFold() && got != history {
				t.Errorf("from %d: %d bytes, %v", before.First, len(got), err)
			}
			mustAppend(t, n.Node, addition(table, jsonType, []byte(rows(0, 200, 10))))
			settled()
			if replaced := *n.info(table).Fold != *before.Fold; replaced == before.NeedsFold() {
				t.Errorf("from %d: the fold is replaced: %v", before.First, replaced)
			}
		})
	}
}

func deletes(from, to int) string {
	return strings.ReplaceAll(rows(from, to, 0), `"update"`, `"delete"`)
}

func TestOnlyTheRowsOfTodayCount(t *testing.T) {
	smallFolds := func(o *Options) { o.Budgets.Fold = 8000 }
	t.Run("in a history that is older than the setting", func(t *testing.T) {
		withLossyNode(t, smallFolds, func(n *lossyNode) {
			mustCreate(n.t, n.Node, creation(table, jsonType))
			mustAppend(n.t, n.Node, addition(table, jsonType, []byte(rows(0, 600, 0))))
			settled()
			mustAppend(n.t, n.Node, addition(table, jsonType, []byte(deletes(0, 600)+rows(0, 1, 1))))
			configure(n.t, n.Node, `{"compact_state":true}`)
			settled()
			wantStart(n.t, n.Node, table, rows(0, 1, 1))
		})
	})
	t.Run("in a trimmed stream that was too large", func(t *testing.T) {
		withLossyNode(t, smallFolds, func(n *lossyNode) {
			configure(n.t, n.Node, `{"compact_state":true,"keep_bytes":100}`)
			fillTable(n.t, n.Node, creation(table, jsonType))
			retentionPass()
			mustAppend(n.t, n.Node, addition(table, jsonType, []byte(rows(100, 300, 0))))
			settled()
			info := n.info(table) // a node with memory for the largest fold records this itself
			if err := n.proposer.Do(n.t.Context(), 0, &stream.Command{Op: stream.OpFold, Name: table, ID: info.ID, Fold: &stream.Fold{TooLarge: true}}); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Hour)
			wantStart(n.t, n.Node, table, rows(0, 100, 9)+rows(100, 300, 0))
			mustAppend(n.t, n.Node, addition(table, jsonType, []byte(deletes(0, 300)+rows(0, 1, 1))))
			retentionPass()
			if info := wantStart(n.t, n.Node, table, rows(0, 1, 1)); info.Fold.TooLarge || info.Tail-info.First > 100 {
				t.Errorf("fold %+v, %d bytes retained", info.Fold, info.Tail-info.First)
			}
		})
	})
}

func TestRetentionRewritesAFoldForFewBytesOnlyDaily(t *testing.T) {
	withLossyNode(t, asItIs, func(n *lossyNode) {
		configure(n.t, n.Node, `{"compact_state":true,"keep_bytes":100}`)
		fillTable(n.t, n.Node, creation(table, jsonType))
		first := n.info(table).Fold
		for range 20 {
			mustAppend(n.t, n.Node, addition(table, jsonType, []byte(rows(0, 2, 10))))
			retentionPass()
		}
		if info := n.info(table); *info.Fold != *first || info.First != first.At {
			t.Errorf("fold %+v became %+v, and the stream begins at %d", first, info.Fold, info.First)
		}
		time.Sleep(23 * time.Hour)
		if info := wantStart(n.t, n.Node, table, rows(2, 100, 9)+rows(0, 2, 10)); info.Tail-info.First > 100 {
			t.Errorf("after a day, %d bytes are retained", info.Tail-info.First)
		}
	})
}

func TestFoldsOfForksNeedRoom(t *testing.T) {
	for _, retention := range []string{`null`, `100`} {
		withLossyNode(t, asItIs, func(n *lossyNode) {
			t, size := n.t, len(rows(0, 100, 9))
			history := fillTable(t, n.Node, creation(table, jsonType))
			// The snapshot keeps retention from trimming the source.
			if err := publish(t.Context(), n.Node, table, 0, ""); err != nil {
				t.Fatal(err)
			}
			for i := range 10 {
				mustFork(t, n.Node, forking(n.Node, stream.Name(fmt.Sprint("docs/fork", i)), table, stream.CurrentTail, 0))
			}
			folded := func() (count int) {
				for i := range 10 {
					if n.info(stream.Name(fmt.Sprint("docs/fork", i))).Fold != nil {
						count++
					}
				}
				return count
			}
			configure(t, n.Node, fmt.Sprintf(`{"compact_state":true,"keep_bytes":%s,"max_bytes":%d}`, retention, len(history)))
			retentionPass()
			if folded() > 0 || n.info(table).Fold == nil {
				t.Errorf("in a full bucket %d forks have a fold, and the source has %+v", folded(), n.info(table).Fold)
			}
			wantStart(t, n.Node, "docs/fork0", history)
			configure(t, n.Node, fmt.Sprintf(`{"max_bytes":%d}`, len(history)+4*size))
			retentionPass()
			if folded() != 3 {
				t.Errorf("with room for three, %d forks have a fold", folded())
			}
			configure(t, n.Node, `{"max_bytes":null}`)
			time.Sleep(time.Minute)
			if folded() != 10 {
				t.Errorf("without a quota, %d forks have a fold", folded())
			}
		})
	}
}

func TestAFullBucketGetsTheFoldThatFreesSpace(t *testing.T) {
	withLossyNode(t, asItIs, func(n *lossyNode) {
		history := fillTable(n.t, n.Node, creation(table, jsonType))
		mustFork(n.t, n.Node, forking(n.Node, "docs/fork", table, stream.CurrentTail, 0))
		mustAppend(n.t, n.Node, addition("docs/fork", jsonType, []byte(history)))
		configure(n.t, n.Node, `{"max_bytes":1}`)
		settled()
		configure(n.t, n.Node, `{"compact_state":true,"keep_bytes":100}`)
		retentionPass()
		if info := wantStart(n.t, n.Node, "docs/fork", rows(0, 100, 9)); info.Tail-info.First > 100 {
			t.Errorf("%d bytes are retained", info.Tail-info.First)
		}
	})
}

func TestRetentionGoesOnAfterAStreamThatItCannotRead(t *testing.T) {
	withLossyNode(t, asItIs, func(n *lossyNode) {
		fillTable(n.t, n.Node, creation(table, jsonType))
		n.lost.Store(n.evict(table).Key(), nil)
		for i := range 300 { // more than a page
			c := creation(stream.Name(fmt.Sprint(table, i)), jsonType)
			c.Data = []byte(rows(0, 3, 0))
			mustCreate(n.t, n.Node, c)
			synctest.Wait()
		}
		configure(n.t, n.Node, `{"keep_bytes":100}`)
		settled()
		for i := range 300 {
			if n.info(stream.Name(fmt.Sprint(table, i))).First == 0 {
				t.Fatalf("stream %d is not trimmed", i)
			}
		}
	})
}
