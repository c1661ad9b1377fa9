package stream

import (
	"bytes"
	"errors"
	"slices"
	"sync/atomic"

	"ursula/core/stream/slot"
)

// A split gives half of a group's slots to a new group, with all that belongs to them: streams
// with their bytes, producers, references and forks, and metadata entries. One command does
// it, so both halves are the same on every replica.
//
//	split       the new group's state is cut out, and kept here as well
//	split done  the new group can do without this one, which forgets its state
//
// In between, the new group's first state is part of this group's, and as safe as anything in
// it: a replica that was away gets it with the snapshot or the log of this group.
//
// References that are to be released, and garbage, stay here: they belong to no slot.

// What a split is refused for.
var (
	ErrSplitting   = errors.New("the group's last split is not done yet")
	ErrIndivisible = errors.New("group has too few slots to split, or the new group's number is taken")
)

// Half is the state that a new group begins with. It does not change.
type Half struct {
	Group  uint32   // the new one
	Index  uint64   // of the entry that split the old group, with its Term: the new log continues there
	Term   uint64   //
	Voters []string // the new group's first ones

	state *Snapshot
	live  atomic.Pointer[Machine]
}

// Machine returns the new group's machine, for the caller alone. The first call is fast.
func (h *Half) Machine() (*Machine, error) {
	if live := h.live.Swap(nil); live != nil {
		return live, nil
	}
	var b bytes.Buffer
	if _, err := h.state.WriteTo(&b); err != nil {
		return nil, err
	}
	return ReadSnapshot(&b)
}

// Snapshot returns the new group's state.
func (h *Half) Snapshot() *Snapshot { return h.state }

// Half returns what the newest split gave away, or nil if the new group has it on disk.
func (m *Machine) Half() *Half { return m.half }

// split carries out OpSplit. It is done at most once for a new group.
func (m *Machine) split(c *Command) Result {
	if slices.ContainsFunc(m.given, func(g Given) bool { return g.Group == c.Group }) {
		return Result{}
	}
	kept, given, ok := m.share.Halve()
	if c.All {
		kept, given, ok = slot.Share{}, m.share, !m.share.Empty()
	}
	switch {
	case m.half != nil:
		return Result{Err: ErrSplitting}
	case !ok, c.Group == m.Group(), c.Group >= MaxGroups, m.lastObject>>ownerShift != 0:
		return Result{Err: ErrIndivisible}
	}
	other := m.newGroup(c.Group)
	other.share, m.share = given, kept
	m.given = append(slices.Clip(m.given), Given{given, other.Group()})
	m.moveSlots(other)
	m.half = newHalf(c, other)
	return Result{}
}

func newHalf(c *Command, m *Machine) *Half {
	h := &Half{Group: c.Group, Index: c.Index, Term: c.Term, Voters: slices.Clone(c.Voters), state: m.Freeze()}
	h.live.Store(m)
	return h
}

// newGroup returns the empty machine of a new group that continues this one. Its incarnations are
// greater than all that this group has given to a name.
func (m *Machine) newGroup(group uint32) *Machine {
	return &Machine{
		generation:  m.generation,
		lender:      m.Group(),
		lastStream:  m.lastStream - uint64(m.Group()) + uint64(group),
		lastVersion: m.lastVersion,
		time:        m.time,
		level:       m.level,
		now:         m.now,
	}
}

// splitDone carries out OpSplitDone.
func (m *Machine) splitDone(c *Command) Result {
	if m.half != nil && m.half.Group == c.Group {
		m.half = nil
	}
	return Result{}
}
