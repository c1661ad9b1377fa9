package node

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"path"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold/coldobject/coldobjecttest"
	"ursula/core/storage/vfs"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/stream"
)

const erased = "ERASE-ME"

// filesWith returns the files below a directory that contain a text.
func filesWith(t *testing.T, files vfs.FS, dir, text string) (found []string) {
	t.Helper()
	names, err := files.List(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		name = path.Join(dir, name)
		if _, err := files.List(name); err == nil {
			found = append(found, filesWith(t, files, name, text)...)
		} else if content, err := vfs.ReadFile(files, name, 1<<30); errors.Is(err, fs.ErrNotExist) {
			return filesWith(t, files, dir, text) // the running node renamed or removed it
		} else if err != nil {
			t.Fatal(err)
		} else if coldobjecttest.Contains(content, text) {
			found = append(found, name)
		}
	}
	return found
}

// writeAndErase leaves deleted bytes in the log and in a Raft snapshot of each node.
func writeAndErase(t *testing.T, nodes ...*Node) {
	t.Helper()
	n := nodes[0]
	for _, name := range []stream.Name{"v1/kept", "v1/gone"} {
		mustCreate(t, n, creation(name, "text/plain"))
	}
	mustAppend(t, n, addition("v1/kept", "text/plain", []byte("kept")))
	mustAppend(t, n, addition("v1/gone", "text/plain", []byte(erased)))
	time.Sleep(time.Second)
	for _, n := range nodes {
		if err := n.group("v1/gone").Engine.Compact(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	mustAppend(t, n, addition("v1/gone", "text/plain", []byte(erased)))
	mustDelete(t, n, "v1/gone")
}

func runScrubber(n *Node) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { NewScrubber(n).Run(ctx) })
	return func() {
		cancel()
		running.Wait()
	}
}

// A node that is idle, and never runs for a whole day, still scrubs its files once a day.
func TestDeletedBytesLeaveTheFilesWithinADay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := faultfs.New()
		for life := range 6 {
			o := small(t, disk, RaftWAL)
			o.JournalBytes = 1 << 30 // so that its size is no reason to shorten the journal
			n := open(t, o)
			stop := runScrubber(n)
			if life == 0 {
				writeAndErase(t, n)
			}
			time.Sleep(time.Minute)
			wantContent(t, n, "v1/kept", "kept")
			stop()
			closeNode(t, n)
			if left := filesWith(t, disk, "data", erased); len(left) > 0 != (life < 5) {
				t.Errorf("after %d hours the deleted bytes are in %q", 5*life, left)
			}
			time.Sleep(5 * time.Hour)
		}
	})
}

// Leaders and followers scrub their files while clients append, and lose nothing in a power cut
// afterwards.
func TestAllMembersScrubTheirFiles(t *testing.T) {
	onTrio(t, nil, func(t *testing.T, c *trio) {
		writeAndErase(t, c.peers[0].Node, c.peers[1].Node, c.peers[2].Node)
		var scrubs sync.WaitGroup
		for _, p := range c.peers {
			scrubs.Go(func() {
				if err := NewScrubber(p.Node).Journal(t.Context()); err != nil {
					t.Errorf("node %s: %v", p.id, err)
				}
			})
		}
		want := "kept"
		for range 20 {
			mustAppend(t, c.peers[0].Node, addition("v1/kept", "text/plain", []byte("+")))
			want += "+"
		}
		scrubs.Wait()
		for _, p := range c.peers {
			c.crash(p, rand.New(rand.NewPCG(1, 2)))
			if left := filesWith(t, p.disk, "data", erased); len(left) > 0 {
				t.Errorf("node %s has the deleted bytes in %q", p.id, left)
			}
		}
		for _, p := range c.peers {
			c.start(p)
		}
		c.ready()
		c.wantContent("v1/kept", want)
	})
}

// A member that missed a deletion must not report its files as clean. It catches up although the
// others have discarded their logs.
func TestAMemberThatIsCutOffCannotScrub(t *testing.T) {
	onTrio(t, nil, func(t *testing.T, c *trio) {
		mustCreate(t, c.peers[0].Node, creation("v1/gone", "text/plain"))
		mustAppend(t, c.peers[0].Node, addition("v1/gone", "text/plain", []byte(erased)))
		time.Sleep(time.Second)
		away := c.peers[2]
		c.net.Isolate(away.id)
		time.Sleep(20 * time.Second)
		mustDelete(t, c.peers[0].Node, "v1/gone")
		for _, p := range c.peers {
			if err := NewScrubber(p.Node).Journal(t.Context()); (err != nil) != (p == away) {
				t.Errorf("node %s: %v", p.id, err)
			}
		}
		c.net.Heal()
		c.ready()
		if err := NewScrubber(away.Node).Journal(t.Context()); err != nil {
			t.Fatal(err)
		}
		if left := filesWith(t, away.disk, "data", erased); len(left) > 0 {
			t.Errorf("the deleted bytes are in %q", left)
		}
	})
}

// A daily scrub that fails is repeated every few minutes. It rewrites each index only once a day,
// and still waits for the old tables.
func TestARepeatedScrubRewritesNoIndexAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := faultfs.New()
		o := small(t, disk, RaftWAL)
		var ahead atomic.Int64
		o.Now = func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
		n := open(t, o)
		defer closeNode(t, n)
		writeAndErase(t, n)
		for i := range 20 {
			mustCreate(t, n, creation(stream.Name(fmt.Sprint("v1/", i)), octets))
		}
		settled()
		s := NewScrubber(n)
		s.scrubIfDue(t.Context()) // the first day begins
		var readers []*stream.Snapshot
		for _, g := range n.groups.All() {
			readers = append(readers, g.Engine.Replica().Freeze())
		}
		for _, step := range []struct {
			after    time.Duration
			rewrites bool
		}{{scrubEvery, true}, {scrubRetry, false}, {scrubEvery, true}} {
			ahead.Add(int64(step.after))
			before := n.indexer.tables.IDs()
			pause := s.scrubIfDue(t.Context())
			rewrote := slices.ContainsFunc(n.indexer.tables.IDs(), func(id uint64) bool { return !slices.Contains(before, id) })
			if pause != scrubRetry || rewrote != step.rewrites {
				t.Errorf("%+v: it rewrote an index: %t, and continues in %v", step, rewrote, pause)
			}
		}
		for _, r := range readers {
			r.Release()
		}
		if pause := s.scrubIfDue(t.Context()); pause != scrubCheck {
			t.Errorf("without readers of old tables, the scrub is repeated in %v", pause)
		}
		if left := filesWith(t, disk, "data", erased); len(left) > 0 {
			t.Errorf("the deleted bytes are in %q", left)
		}
	})
}
