package cold_test

import (
	"context"
	"errors"
	"sync"
	"time"

	"ursula/core/cold"
	"ursula/core/cold/manifest"
	"ursula/core/stream"
)

// machineGroup is a group with a real state machine and a log that keeps no entries. Crashes
// and successions are up to the test.
type machineGroup struct {
	unrecorded cold.Unrecorded

	backups cold.BackupReader

	id     uint32
	budget *cold.Budget

	mu      sync.Mutex
	machine *stream.Machine
	term    uint64 // 0 while it does not lead
	newest  uint64 // term of the group
	applied uint64
	serial  uint64
	commit  func(*stream.Command) (applied bool, err error) // nil: all goes well
	// stall, if not nil, selects one proposal that becomes late.
	stall func(*stream.Command) bool
	// late has an unknown outcome, and is applied just before the next proposal.
	late   *stream.Command
	listed manifest.GroupStatus // status for the heartbeat
	// flushRanges is the most ranges of a piece.
	flushRanges int
	// made is the term of the split that created the group, or 0.
	made uint64
	// proposeToParent proposes to the group that this one was split from.
	proposeToParent func(*stream.Command) error
}

var _ cold.Group = (*machineGroup)(nil)

func newMachineGroup(budget *cold.Budget) *machineGroup {
	return &machineGroup{id: 0, budget: budget, machine: stream.NewMachine(0), term: 1, newest: 1, flushRanges: stream.PieceRanges}
}

var errPerhaps = errors.New("perhaps")

// do applies a command.
func (g *machineGroup) do(c stream.Command) stream.Result {
	g.mu.Lock()
	before := g.machine.Memory()
	g.applied++
	c.Now, c.Term = time.Now().UnixMilli(), g.newest
	entry := stream.AppendToBatch(stream.BeginBatch(nil), &c)
	var r stream.Result
	err := stream.EachInBatch(entry, func(c *stream.Command) {
		c.Term = g.newest
		r, _ = g.machine.Apply(c, nil)
	})
	grown := g.machine.Memory() - before
	g.mu.Unlock()
	if err != nil {
		panic(err)
	}
	g.budget.Add(grown)
	return r
}

// propose applies a command as far as commit has it.
func (g *machineGroup) propose(c stream.Command) error {
	applied, err := true, error(nil)
	var earlier *stream.Command
	g.view(func(*stream.Machine) {
		earlier, g.late = g.late, nil
		switch {
		case g.stall != nil && g.stall(&c):
			g.stall, g.late, applied, err = nil, &c, false, errPerhaps
		case g.commit != nil:
			applied, err = g.commit(&c)
		}
	})
	if earlier != nil {
		g.do(*earlier)
	}
	if applied {
		if r := g.do(c); err == nil {
			err = r.Err
		}
	}
	return err
}

// recommit decides what becomes of proposals from now on; nil has all of them applied.
func (g *machineGroup) recommit(commit func(*stream.Command) (applied bool, err error)) {
	g.view(func(*stream.Machine) { g.commit = commit })
}

// stallAt stalls the log at the next proposal that is selected, as if the batcher had given up on
// it.
func (g *machineGroup) stallAt(selects func(*stream.Command) bool) {
	g.view(func(*stream.Machine) { g.stall = selects })
}

// isStalled reports whether a proposal with an unknown outcome is waiting to be applied.
func (g *machineGroup) isStalled() (stalled bool) {
	g.view(func(*stream.Machine) { stalled = g.late != nil })
	return stalled
}

// view calls read with the machine.
func (g *machineGroup) view(read func(*stream.Machine)) {
	g.mu.Lock()
	defer g.mu.Unlock()
	read(g.machine)
}

// succeed begins a term with another leader, or with none.
func (g *machineGroup) succeed(leads bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.newest++
	g.late = nil // a new leader's log has all entries that will ever be applied
	g.serial, g.term, g.listed = 0, 0, manifest.GroupStatus{}
	if leads {
		g.term = g.newest
	}
}

func (g *machineGroup) ID() uint32 { return g.id }

func (g *machineGroup) Term() (term uint64) {
	g.view(func(*stream.Machine) { term = g.term })
	return term
}

func (g *machineGroup) Leads() bool { return g.Term() != 0 }

func (g *machineGroup) Published(term, applied uint64) {
	g.view(func(m *stream.Machine) {
		g.listed = manifest.GroupStatus{Term: term, Applied: applied, Share: m.Claim()}
	})
}

func (g *machineGroup) Lineage() manifest.Lineage { return manifest.Lineage{}.At(g.Applied()) }

func (g *machineGroup) Claimed(context.Context, uint64, string) {}

func (g *machineGroup) Listed(int64) {}

func (g *machineGroup) Urgent() bool { return false }

func (g *machineGroup) Applied() (applied uint64) {
	g.view(func(*stream.Machine) { applied = g.applied })
	return applied
}

func (g *machineGroup) Confirm(context.Context) error {
	if !g.Leads() {
		return errors.New("another one leads")
	}
	return nil
}

func (g *machineGroup) Evict(most int64) (freed int64) {
	g.view(func(m *stream.Machine) { freed = m.Evict(most) })
	g.budget.Add(-freed)
	return freed
}

func (g *machineGroup) Shrink(most int64) (freed int64) {
	g.view(func(m *stream.Machine) { freed = m.Shrink(most) })
	g.budget.Add(-freed)
	return freed
}

func (g *machineGroup) Unflushed() (n int64) {
	g.view(func(m *stream.Machine) { n = m.Unflushed() })
	return n
}

func (g *machineGroup) Candidates(most int64) (chunks []cold.Chunk) {
	g.view(func(m *stream.Machine) {
		for _, c := range m.FlushCandidates(most) {
			chunks = append(chunks, cold.Chunk(c))
		}
	})
	return chunks
}

func (g *machineGroup) NextObject() uint64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.serial++
	return g.newest<<stream.ObjectTermShift | g.serial
}

func (g *machineGroup) Commit(_ context.Context, f stream.Flush) error {
	for {
		var piece stream.Flush
		g.view(func(m *stream.Machine) { piece, f = m.NextPiece(f, g.flushRanges) })
		if err := g.propose(stream.Command{Op: stream.OpFlush, Flush: &piece}); err != nil || !piece.More {
			return err
		}
	}
}

func (g *machineGroup) Garbage() (garbage []uint64) {
	g.view(func(m *stream.Machine) { garbage = m.Garbage() })
	return garbage
}

func (g *machineGroup) Sweep(_ context.Context, objects []uint64) error {
	var foreign []uint64
	g.view(func(m *stream.Machine) { foreign, _ = m.ForeignObjects(objects) })
	if len(foreign) > 0 {
		if err := g.proposeToParent(&stream.Command{Op: stream.OpReturn, Group: g.id, Objects: foreign}); err != nil {
			return err
		}
	}
	return g.propose(stream.Command{Op: stream.OpSweep, Objects: objects})
}

func (g *machineGroup) Abandoned(object uint64) (abandoned bool) {
	g.view(func(m *stream.Machine) {
		abandoned = !m.KnowsObject(object) && object>>stream.ObjectTermShift < g.term
	})
	return abandoned
}

func (g *machineGroup) Refers(object uint64) (refers bool) {
	g.view(func(m *stream.Machine) { refers = m.Refers(object) })
	return refers
}

func (g *machineGroup) Freeze() (s *stream.Snapshot) {
	g.view(func(m *stream.Machine) { s = m.Freeze() })
	return s
}

func (g *machineGroup) Cut(base stream.Base) (c *stream.Cut) {
	g.view(func(m *stream.Machine) { c = m.Cut(base) })
	return c
}

func (g *machineGroup) Backups() (notes []cold.BackupNote) {
	g.view(func(m *stream.Machine) { notes = g.backups.Notes(m) })
	return notes
}

func (g *machineGroup) NoteBackup(_ context.Context, n cold.BackupNote) error {
	entry := n.Entry()
	if n.Gone {
		entry.Value = nil
	}
	return g.propose(stream.Command{Op: stream.OpMetadata, Metadata: &stream.MetadataBatch{
		Checks: []stream.MetadataCheck{{Key: entry.Key, Version: n.Version}}, Sets: []stream.MetadataSet{entry},
	}})
}

// inherited says that a backup was made before the group was: the group that it came of has its
// part.
func (g *machineGroup) inherited(n cold.BackupNote) bool {
	return n.To != 0 && n.To>>stream.ObjectTermShift <= g.made
}

func (g *machineGroup) Children() (groups []uint32) {
	g.view(func(m *stream.Machine) {
		for _, to := range m.MovedSlots() {
			groups = append(groups, to.Group)
		}
	})
	return groups
}

func (g *machineGroup) Moved(name stream.Name) (moved bool) {
	g.view(func(m *stream.Machine) { moved = m.CheckName(name) != nil })
	return moved
}

func (g *machineGroup) Damage() (notes []cold.DamageNote) {
	g.view(func(m *stream.Machine) { notes = cold.DamageIn(g.ID(), m) })
	return g.unrecorded.With(notes)
}
