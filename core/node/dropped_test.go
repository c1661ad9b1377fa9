package node

import (
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"ursula/core/node/datadir"
	"ursula/core/replication/group"
	"ursula/core/storage/vfs/faultfs"
)

// dropWithoutDeleting moves group 0 from one node to another. The first cannot remove the group's
// snapshot, from then on.
func (m *moving) dropWithoutDeleting(from, to *peer) {
	m.t.Helper()
	if err := from.Host().Replica(0).Compact(m.t.Context()); err != nil {
		m.t.Fatal(err)
	}
	from.disk.Inject(faultfs.Rule{Op: faultfs.OpRemove, Match: datadir.GroupPath("data", 0), Err: syscall.EIO})
	m.move(0, from.id, to.id)
}

// wantScrubbed scrubs a node whose files have a text, and checks that none has it afterwards.
func wantScrubbed(t *testing.T, p *peer, text string) {
	t.Helper()
	if len(filesWith(t, p.disk, "data", text)) == 0 {
		t.Fatalf("no file has %q before the scrub", text)
	}
	if err := NewScrubber(p.Node).Journal(t.Context()); err != nil {
		t.Fatal(err)
	}
	if left := filesWith(t, p.disk, "data", text); len(left) > 0 {
		t.Errorf("%q is still in %q", text, left)
	}
}

func TestAScrubDeletesWhatADroppedReplicaHasLeft(t *testing.T) {
	onMoving(t, withOneGroup, func(t *testing.T, m *moving) {
		a, c, d := m.peers[0], m.peers[2], m.peers[3]
		mustCreate(t, a.Node, creation("v1/gone", "text/plain"))
		mustAppend(t, a.Node, addition("v1/gone", "text/plain", []byte(erased)))
		m.wantContent("v1/gone", erased)
		m.dropWithoutDeleting(c, d)
		mustDelete(t, a.Node, "v1/gone")
		if err := NewScrubber(c.Node).Journal(t.Context()); err == nil {
			t.Error("a scrub succeeds while the snapshot cannot be removed")
		}
		c.disk.ClearRules()
		wantScrubbed(t, c, erased)
	})
}

// The files that a dropped replica has left belong to the next replica of the group once that
// opens.
func TestAScrubKeepsTheFilesOfAReplicaThatHasReturned(t *testing.T) {
	onMoving(t, withOneGroup, func(t *testing.T, m *moving) {
		c, d := m.peers[2], m.peers[3]
		name := m.writeEverywhere(m.peers[0])
		m.dropWithoutDeleting(c, d)
		c.disk.ClearRules()
		m.move(0, d.id, c.id)
		if err := NewScrubber(c.Node).Journal(t.Context()); err != nil {
			t.Fatal(err)
		}
		m.stop(c)
		m.start(c)
		if c.Host().Replica(0) == nil {
			t.Fatal("the replica is gone after a restart")
		}
		m.wantContent(name, string(filler(0, 1000)))
	})
}

// A node has the log of a child, but neither its first state nor its parent. No start opens that
// log, so no drop deletes it.
func TestAScrubDeletesTheLogOfAChildThatCannotOpen(t *testing.T) {
	onMoving(t, nil, func(t *testing.T, m *moving) {
		c, d := m.peers[2], m.peers[3]
		made, name := m.loseFirstState(c, d)
		mustDelete(t, d.Node, name)
		wantScrubbed(t, c, string(name))
		m.move(made, d.id, c.id)
	})
}

// lateClose is an engine that calls a function before it closes.
type lateClose struct {
	group.Engine
	before *atomic.Pointer[func()]
}

func (e lateClose) Close() error {
	if before := e.before.Swap(nil); before != nil {
		(*before)()
	}
	return e.Engine.Close()
}

// A leader adds a node again while that drops its replica. Other members take a log that gets
// shorter for an old copy of the disk.
func TestTheLogOfADroppedReplicaDoesNotGetShorter(t *testing.T) {
	var before atomic.Pointer[func()]
	onMoving(t, func(c *trio) {
		withOneGroup(c)
		c.tune = func(o *Options) { o.wrapEngine = func(e group.Engine) group.Engine { return lateClose{e, &before} } }
	}, func(t *testing.T, m *moving) {
		d, leader := m.peers[3], m.leader(0).Host().Replica(0)
		end := func() LogEnd {
			ends, err := d.Host().LogEnds()
			if err != nil {
				t.Fatal(err)
			}
			return ends[0]
		}
		if err := d.Host().Open(0); err != nil {
			t.Fatal(err)
		}
		dropped := d.Host().Replica(0)
		add := func() {
			if err := leader.AddLearner(t.Context(), d.id); err != nil {
				t.Fatal(err)
			}
			for dropped.View().Last < leader.View().Last {
				time.Sleep(time.Millisecond)
			}
		}
		add()
		if err := leader.Remove(t.Context(), d.id); err != nil {
			t.Fatal(err)
		}
		var reported LogEnd
		before.Store(new(func() {
			add()
			reported = end()
		}))
		if err := d.Host().Drop(t.Context(), 0); err != nil {
			t.Fatal(err)
		}
		if got := end(); got != reported {
			t.Errorf("the log ends at %+v, and has ended at %+v", got, reported)
		}
	})
}
