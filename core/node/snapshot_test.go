package node

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"testing"
	"testing/synctest"

	"ursula/core/storage/vfs/faultfs"
	"ursula/core/store"
	"ursula/core/store/namespace"
	"ursula/core/stream"
)

// messages reads a stream from a position on, message by message.
func messages(t *testing.T, n *Node, name stream.Name, from uint64) (found []string) {
	t.Helper()
	info, err := n.Head(t.Context(), name)
	if err != nil {
		t.Fatal(err)
	}
	page, err := n.Read(t.Context(), name, store.ReadRequest{From: info.At(from), Max: stream.MaxOffset, Records: true})
	if err != nil {
		t.Fatal(err)
	}
	defer page.Release()
	return messagesOf(t, page)
}

// messagesOf reads a page message by message.
func messagesOf(t *testing.T, page *store.Page) (found []string) {
	t.Helper()
	var message []byte
	for at := page.From; ; {
		err := page.Advance(t.Context())
		if err == io.EOF {
			if len(message) > 0 {
				t.Errorf("%s ends at %d, with %d bytes after the last end of a message", page.Info.Name, at, len(message))
			}
			return found
		}
		if err != nil {
			t.Fatal(err)
		}
		for _, b := range bytes.Join(page.Parts, nil) {
			message = append(message, b)
			if at++; slices.Contains(page.Ends, at) {
				found, message = append(found, string(message)), nil
			}
		}
	}
}

func publish(ctx context.Context, n *Node, name stream.Name, at uint64, content string) error {
	info, err := n.Head(ctx, name)
	if err != nil {
		return err
	}
	_, err = n.Change(ctx, &stream.Command{
		Op: stream.OpPublish, Name: name, ID: info.ID, Data: []byte(content),
		Snapshot: &stream.Published{At: at, ContentType: "text/x", Digest: content, Size: uint64(len(content))},
	})
	return err
}

func trim(ctx context.Context, n *Node, name stream.Name, at uint64) error {
	info, err := n.Head(ctx, name)
	if err != nil {
		return err
	}
	_, err = n.Change(ctx, &stream.Command{Op: stream.OpTrim, Name: name, ID: info.ID, Position: at})
	return err
}

// TestMessagesOutliveFlushesAndRestarts writes streams, cuts them at a snapshot, and forks them
// within a message. Each message stays one, wherever its bytes are.
func TestMessagesOutliveFlushesAndRestarts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := faultfs.New()
		n := open(t, small(t, fs, RaftWAL))
		defer func() { closeNode(t, n) }()
		for _, name := range []stream.Name{"v1/doc", "v1/other"} {
			mustCreate(t, n, creation(name, octets))
		}
		var want []string
		var ends []uint64
		for i := range 200 {
			want = append(want, fmt.Sprintf("%d %s", i, bytes.Repeat([]byte{'x'}, i*7%1500)))
			r := mustAppend(t, n, addition("v1/doc", octets, []byte(want[i])))
			ends = append(ends, r.Next.Position)
			mustAppend(t, n, addition("v1/other", octets, []byte(want[i])))
		}
		settled()
		if err := publish(t.Context(), n, "v1/doc", ends[150]-1, "state"); !errors.Is(err, stream.ErrOffset) {
			t.Errorf("a snapshot inside a message: %v", err)
		}
		for _, err := range []error{publish(t.Context(), n, "v1/doc", ends[150], "state"), trim(t.Context(), n, "v1/doc", ends[99])} {
			if err != nil {
				t.Fatal(err)
			}
		}
		if err := trim(t.Context(), n, "v1/doc", ends[120]-1); !errors.Is(err, stream.ErrOffset) {
			t.Errorf("retention from inside a message: %v", err)
		}
		if _, err := n.Create(t.Context(), forking(n, "v1/early", "v1/doc", ends[149], 0)); !errors.Is(err, stream.ErrTrimmed) {
			t.Errorf("a fork before the snapshot: %v", err)
		}
		other, err := n.Head(t.Context(), "v1/other")
		if err == nil {
			err = n.writer.trim(t.Context(), &other, ends[50]-1)
		}
		if err != nil {
			t.Errorf("retention without a snapshot: %v", err)
		}
		mustFork(t, n, forking(n, "v1/fork", "v1/doc", ends[160], 1))
		mustAppend(t, n, addition("v1/fork", octets, []byte("more")))
		forked := append(slices.Clone(want[100:161]), want[161][:1], "more")
		for range 2 {
			if got := messages(t, n, "v1/doc", ends[99]); !slices.Equal(got, want[100:]) {
				t.Errorf("%d messages, want %d: %.300q", len(got), len(want)-100, got)
			}
			if other, err = n.Head(t.Context(), "v1/other"); err != nil || other.First != ends[50] {
				t.Errorf("the other stream begins at %d, want %d: %v", other.First, ends[50], err)
			}
			if got := messages(t, n, "v1/fork", ends[99]); !slices.Equal(got, forked) {
				t.Errorf("the fork has %d messages, want %d: %.300q", len(got), len(forked), got)
			}
			if got := messages(t, n, stream.Name("v1/fork").Snapshot(), 0); !slices.Equal(got, []string{"state"}) {
				t.Errorf("the fork's snapshot is %q", got)
			}
			closeNode(t, n)
			n = open(t, small(t, fs, RaftWAL))
		}
	})
}

// TestMessagesOutliveTheirStream deletes a stream while a bootstrap reads it. Each message stays
// one.
func TestMessagesOutliveTheirStream(t *testing.T) {
	onEachEngine(t, func(t *testing.T, n *Node) {
		mustCreate(t, n, creation("v1/doc", octets))
		var want []string
		for i := range 20 {
			want = append(want, fmt.Sprintf("%d %s", i, bytes.Repeat([]byte{'x'}, 500)))
			mustAppend(t, n, addition("v1/doc", octets, []byte(want[i])))
		}
		page, err := n.Read(t.Context(), "v1/doc", store.ReadRequest{Max: stream.MaxOffset, Records: true})
		if err != nil {
			t.Fatal(err)
		}
		defer page.Release()
		mustDelete(t, n, "v1/doc")
		if got := messagesOf(t, page); !slices.Equal(got, want) {
			t.Errorf("%d messages, want %d: %.100q", len(got), len(want), got)
		}
	})
}

// A snapshot at position 0 has content that is in no append. In a Yjs document, so may one that has
// replaced it.
func TestAForkKeepsInitialContent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := open(t, small(t, faultfs.New(), Memory))
		defer closeNode(t, n)
		if err := n.Buckets().Create(t.Context(), "docs", namespace.Settings{Yjs: true}); err != nil {
			t.Fatal(err)
		}
		for i, c := range []struct {
			bucket, into     string
			snapshot, forked uint64
			inherited        bool
		}{
			{"docs", "docs", 0, 0, true}, {"docs", "docs", 0, 4, true}, {"docs", "v1", 0, 4, true}, {"v1", "v1", 0, 4, true},
			{"docs", "docs", 2, 2, true}, {"docs", "v1", 2, 4, true}, {"docs", "docs", 4, 2, false}, {"v1", "v1", 2, 4, false},
		} {
			source, fork := stream.Name(fmt.Sprint(c.bucket, "/source", i)), stream.Name(fmt.Sprint(c.into, "/fork", i))
			mustCreate(t, n, creation(source, octets))
			mustAppend(t, n, addition(source, octets, []byte("\x01a")))
			mustAppend(t, n, addition(source, octets, []byte("\x01b")))
			if err := publish(t.Context(), n, source, c.snapshot, "seed"); err != nil {
				t.Fatal(err)
			}
			mustFork(t, n, forking(n, fork, source, c.forked, 0))
			info, err := n.Head(t.Context(), fork)
			if err != nil || (info.Snapshot != nil) != c.inherited {
				t.Errorf("%+v: the fork has the snapshot %v, %v", c, info.Snapshot, err)
			} else if c.inherited && (info.Snapshot.At != c.snapshot || !slices.Equal(messages(t, n, fork.Snapshot(), 0), []string{"seed"})) {
				t.Errorf("%+v: the fork has another snapshot, %+v", c, info.Snapshot)
			}
		}
	})
}

func mustFork(t *testing.T, n *Node, c *stream.Command) {
	t.Helper()
	if _, err := n.Create(t.Context(), c); err != nil {
		t.Fatalf("fork %s: %v", c.Name, err)
	}
}

// TestSnapshotsFromEveryNode publishes, cuts and forks on nodes without a replica of the stream's
// group, and reads the messages on all of them.
func TestSnapshotsFromEveryNode(t *testing.T) {
	onTrio(t, scattered, func(t *testing.T, c *trio) {
		n := c.peers[0].Node
		for group := range uint32(4) {
			name, fork := inGroup(n, group, "doc"), inGroup(n, (group+1)%4, "fork")
			mustCreate(t, n, creation(name, octets))
			var want []string
			var ends []uint64
			for i := range 60 {
				want = append(want, fmt.Sprintf("%d %s", i, bytes.Repeat([]byte{'y'}, i*13%1500)))
				ends = append(ends, mustAppend(t, n, addition(name, octets, []byte(want[i]))).Next.Position)
			}
			settled()
			for i, p := range c.peers {
				at := ends[20+i]
				if err := publish(t.Context(), p.Node, name, at-1, "x"); !errors.Is(err, stream.ErrOffset) {
					t.Errorf("node %s, group %d: a snapshot inside a message: %v", p.id, group, err)
				}
				if err := publish(t.Context(), p.Node, name, at, "state "+p.id); err != nil {
					t.Errorf("node %s, group %d: %v", p.id, group, err)
				}
				if err := trim(t.Context(), p.Node, name, at); err != nil {
					t.Errorf("node %s, group %d: %v", p.id, group, err)
				}
			}
			last := c.peers[len(c.peers)-1]
			mustFork(t, last.Node, forking(last.Node, fork, name, ends[40], 0))
			for _, p := range c.peers {
				if got := messages(t, p.Node, name, ends[22]); !slices.Equal(got, want[23:]) {
					t.Errorf("node %s, group %d: %d messages, want %d: %.200q", p.id, group, len(got), len(want)-23, got)
				}
				if got := messages(t, p.Node, fork, ends[22]); !slices.Equal(got, want[23:41]) {
					t.Errorf("node %s, group %d: the fork has %d messages, want 18: %.200q", p.id, group, len(got), got)
				}
				if got := messages(t, p.Node, fork.Snapshot(), 0); !slices.Equal(got, []string{"state " + last.id}) {
					t.Errorf("node %s, group %d: the fork's snapshot is %q", p.id, group, got)
				}
			}
		}
	})
}
