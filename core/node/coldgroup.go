package node

import (
	"context"
	"errors"
	"sync"

	"ursula/core/cold"
	"ursula/core/replication/group"
	"ursula/core/stream"
)

// coldGroup is a group as the Flusher sees it.
type coldGroup struct{ *nodeGroup }

var _ cold.Group = coldGroup{}

// objectNumbers numbers the objects of a group: the term in the upper half and
// a count in the lower. No two leaders share a term, and no process leads twice
// in one, so that numbers are never used twice.
type objectNumbers struct {
	mu   sync.Mutex
	term uint64 // the last one in which this node was seen to lead
	last uint64
}

// errOutdated refuses an object that was numbered in an earlier term: another
// leader may have taken it for abandoned in the meantime, and deleted it.
var errOutdated = errors.New("object belongs to an earlier term")

// led notes the term in which this node leads, 0 when it does not.
func (o *objectNumbers) led(term uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.term = max(o.term, term)
}

func (o *objectNumbers) next() uint64 {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.last = max(o.last+1, o.term<<stream.ObjectTermShift)
	return o.last
}

// ID implements cold.Group.
func (g coldGroup) ID() uint32 { return g.id }

// Leads implements cold.Group.
func (g coldGroup) Leads() bool { return g.Term() != 0 }

// Term implements cold.Publishable.
func (g coldGroup) Term() uint64 {
	term := g.engine.Term()
	g.objects.led(term)
	return term
}

// NextObject implements cold.Flushable. The number is of the term that Term returned
// last, even if that has just ended.
func (g coldGroup) NextObject() uint64 { return g.objects.next() }

// Unflushed implements cold.Flushable.
func (g coldGroup) Unflushed() (bytes int64) {
	g.engine.Replica().View(func(m *stream.Machine) { bytes = m.Unflushed() })
	return bytes
}

// Evict implements cold.Group.
func (g coldGroup) Evict(most int64) (freed int64) {
	g.engine.Replica().Maintain(func(m *stream.Machine) { freed = m.Evict(most) })
	return freed
}

// Candidates implements cold.Flushable.
func (g coldGroup) Candidates(most int64) (chunks []cold.Chunk) {
	g.engine.Replica().View(func(m *stream.Machine) {
		for _, c := range m.FlushCandidates(most) {
			chunks = append(chunks, cold.Chunk(c))
		}
	})
	return chunks
}

// Commit implements cold.Flushable.
func (g coldGroup) Commit(ctx context.Context, f stream.Flush) error {
	if g.engine.Term() != f.Object>>stream.ObjectTermShift {
		return errOutdated
	}
	return g.carryOut(ctx, &stream.Command{Op: stream.OpFlush, Flush: &f})
}

// Garbage implements cold.Sweepable.
func (g coldGroup) Garbage() (objects []uint64) {
	g.engine.Replica().View(func(m *stream.Machine) { objects = m.Garbage() })
	return objects
}

// Sweep implements cold.Sweepable.
func (g coldGroup) Sweep(ctx context.Context, objects []uint64) error {
	var borrowed []uint64
	var lender uint32
	g.engine.Replica().View(func(m *stream.Machine) { borrowed, lender = m.Borrowed(objects) })
	if len(borrowed) > 0 {
		back := &stream.Command{Op: stream.OpReturn, Group: g.id, Objects: borrowed}
		if err := g.node.at(lender).carryOut(ctx, back); err != nil {
			return err
		}
	}
	return g.carryOut(ctx, &stream.Command{Op: stream.OpSweep, Objects: objects})
}

// Abandoned implements cold.Sweepable. A leader that serves has applied an entry
// of its own term, so nothing proposed in an earlier one can still commit. The
// term is read before the state: the other way round, a replica that begins to
// lead in between would judge by what it knew as a follower.
func (g coldGroup) Abandoned(object uint64) bool {
	term := g.engine.Term()
	known := true
	g.engine.Replica().View(func(m *stream.Machine) { known = m.KnowsObject(object) })
	return !known && object>>stream.ObjectTermShift < term
}

// Applied implements cold.Publishable.
func (g coldGroup) Applied() uint64 {
	if g.local == nil {
		return 0 // no log, and no manifest
	}
	return g.local.Applied()
}

// Confirm implements cold.Publishable.
func (g coldGroup) Confirm(ctx context.Context) error {
	if err := g.engine.Confirm(ctx); err != nil {
		return err
	}
	if !g.engine.Leads() {
		return group.ErrNoLeader
	}
	return nil
}

// Cut implements cold.Publishable.
func (g coldGroup) Cut(full bool) *stream.Cut {
	g.urgent.Store(false)
	g.ended.BeginCut()
	cut := g.engine.Replica().Cut(full)
	g.ended.EndCut(cut)
	return cut
}

// Published implements cold.Publishable.
func (g coldGroup) Published(term, applied uint64) {
	g.ended.Published(term, applied)
	g.engine.Replica().Backlog().Checkpointed(applied)
}

// Urgent implements cold.Publishable.
func (g coldGroup) Urgent() bool { return g.urgent.Load() }

// Freeze implements cold.Publishable.
func (g coldGroup) Freeze() *stream.Snapshot { return g.engine.Replica().Freeze() }

// Refers implements cold.Publishable.
func (g coldGroup) Refers(object uint64) (refers bool) {
	g.engine.Replica().View(func(m *stream.Machine) { refers = m.Refers(object) })
	return refers
}

// Backups implements cold.Publishable.
func (g coldGroup) Backups() (notes []cold.BackupNote) {
	g.engine.Replica().View(func(m *stream.Machine) { notes = cold.BackupsOf(m) })
	return notes
}

// NoteBackup implements cold.Publishable.
func (g coldGroup) NoteBackup(ctx context.Context, n cold.BackupNote) error {
	entry := n.Entry()
	if n.Gone {
		entry.Value = nil
	}
	return g.carryOut(ctx, n.Command(entry))
}

func (g *nodeGroup) carryOut(ctx context.Context, c *stream.Command) error {
	result, err := g.node.propose(ctx, g.id, c)
	if err != nil {
		return err
	}
	return result.Err
}
