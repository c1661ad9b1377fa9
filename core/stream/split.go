package stream

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync/atomic"

	"ursula/core/stream/slot"
)

// A split moves half of a group's slots to a new group, the child. It moves everything in those
// slots: the metadata entries, and the streams with their bytes, their producers and the references
// between forks and sources. The move happens in a single command, so every replica gets the same
// parent and the same child.
//
// A split consists of two commands in the parent's log:
//
//	OpSplit      creates the child's state, and keeps a copy in the parent
//	OpSplitDone  the child has its state on disk, so the parent drops the copy
//
// Between the two commands, the child's initial state is part of the parent's replicated state. A
// replica that was offline gets it from the parent's snapshot or log.
//
// The fork references to release (Machine.outbox) and the cold objects to delete (Machine.garbage)
// stay in the parent, because they belong to no slot.

// Errors of OpSplit.
var (
	ErrSplitting   = errors.New("the group's last split is not done yet")
	ErrIndivisible = errors.New("group has too few slots to split, or the new group's number is taken")
)

// Child is the immutable initial state of a split's child group.
//
// A Child holds references to index tables, and has no method to release them. The tables stay on
// disk at least until Go's garbage collector frees the Child.
type Child struct {
	Group  uint32   // the child's number
	Index  uint64   // log index of the parent's OpSplit; the child's log continues from there
	Term   uint64   // term of that entry
	Voters []string // the child's initial voters

	state *Snapshot
	live  atomic.Pointer[Machine]

	// salvage is nil unless the split was replayed to recover a damaged index (see Salvage). It is
	// then a copy of the parent's Salvage from just after the split. The replay of the child's log
	// starts from this copy.
	salvage *Salvage
}

// Machine returns a machine with the child's initial state. The caller owns that machine, and may
// change it. The first call is fast, because it hands over the machine that the split has built.
// Each later call builds a new machine, by encoding and decoding the initial state.
func (child *Child) Machine() (*Machine, error) {
	if live := child.live.Swap(nil); live != nil {
		return live, nil
	}
	var b bytes.Buffer
	if err := child.state.WriteLocal(&b); err != nil {
		return nil, err
	}
	m, err := child.state.streams.index.ReadSnapshot(&b)
	if err == nil {
		m.At(child.Index)
	}
	return m, err
}

// WithoutState returns a copy of child with only the exported fields. Keep the copy instead of
// child once the state is no longer needed: a reference to child keeps the child's streams in
// memory, and its index tables on disk.
func (child *Child) WithoutState() *Child {
	return &Child{Group: child.Group, Index: child.Index, Term: child.Term, Voters: child.Voters}
}

// Snapshot returns the child group's initial state as a Snapshot.
func (child *Child) Snapshot() *Snapshot { return child.state }

// Child returns the initial state of the child group between OpSplit and OpSplitDone, and otherwise
// nil.
func (m *Machine) Child() *Child { return m.child }

// split applies OpSplit. Repeating it for the same child has no effect.
func (m *Machine) split(c *Command) Result {
	if m.hasSplitOff(c.Group) {
		return Result{}
	}
	kept, moved, ok := m.divide(c.AllSlots)
	switch {
	case m.child != nil:
		return Result{Err: ErrSplitting}
	case !ok, c.Group == m.Group(), c.Group >= MaxGroups, m.lastObject>>ownerShift != 0:
		return Result{Err: ErrIndivisible}
	}
	other := m.newGroup(c.Group)
	other.share, m.share = moved, kept
	m.movedSlots = append(slices.Clip(m.movedSlots), MovedSlots{moved, other.Group()})
	m.moveSlots(other)
	m.child = newChild(c, other)
	return Result{}
}

func (m *Machine) hasSplitOff(child uint32) bool {
	return slices.ContainsFunc(m.movedSlots, func(g MovedSlots) bool { return g.Group == child })
}

// divide returns the slots that the group keeps in a split, and those that it gives away. ok is
// false if it has too few.
func (m *Machine) divide(all bool) (kept, moved slot.Share, ok bool) {
	if all {
		return slot.Share{}, m.share, !m.share.Empty()
	}
	return m.share.Halve()
}

func newChild(c *Command, m *Machine) *Child {
	child := &Child{Group: c.Group, Index: c.Index, Term: c.Term, Voters: slices.Clone(c.Voters), state: m.Freeze()}
	child.live.Store(m)
	return child
}

// newGroup returns an empty machine for a child of this group. The child continues the parent's
// counters of incarnations and of metadata versions. So each incarnation that the child allocates
// is higher than all that the parent had allocated before the split.
func (m *Machine) newGroup(group uint32) *Machine {
	return &Machine{
		generation:     m.generation,
		parent:         m.Group(),
		lastStream:     m.lastStream - uint64(m.Group()) + uint64(group),
		floor:          m.floor,
		lastVersion:    m.lastVersion,
		time:           m.time,
		removed:        m.removed,
		featureVersion: m.featureVersion,
		now:            m.now,
		logIndex:       m.logIndex,
		streams:        streamSet{index: m.streams.index},
	}
}

// splitDone applies OpSplitDone.
func (m *Machine) splitDone(c *Command) Result {
	if m.child != nil && m.child.Group == c.Group {
		m.child = nil
	}
	return Result{}
}

// ErrMoved means that the slot of a stream or a metadata entry belongs to another group. If this
// group once owned the slot, the error is a *MovedError.
var ErrMoved = errors.New("another group has the slot")

// MovedError names the child group that a slot was moved to. A later split may have moved the slot
// again.
type MovedError struct{ Group uint32 }

func (e *MovedError) Error() string { return fmt.Sprintf("%v: it went to group %d", ErrMoved, e.Group) }

// Unwrap returns ErrMoved.
func (e *MovedError) Unwrap() error { return ErrMoved }

// MovedSlots records the slots that a split has moved to a child group.
type MovedSlots struct {
	Share slot.Share
	Group uint32
}

// Own tells the machine which slots its group owns. share must be the group's initial slots: those
// that it got when the cluster was created.
//
// It does nothing if the group has been the parent or the child of a split. Such a group already
// knows its slots, because a split records them in the replicated state.
func (m *Machine) Own(share slot.Share) {
	if !m.wasSplit() {
		m.share = share
	}
}

// wasSplit reports whether the group is the parent or the child of a split.
func (m *Machine) wasSplit() bool { return m.parent != m.Group() || len(m.movedSlots) > 0 }

// Share returns the slots that the group owns. Methods that list the group's streams return only
// streams in these slots.
func (m *Machine) Share() slot.Share { return m.share }

// Claim returns the group's slots in the form in which a checkpoint records them. The result is nil
// if the group was never the parent or the child of a split. A reader of the checkpoint then
// assumes that the group has its initial slots.
func (m *Machine) Claim() *slot.Share {
	if !m.wasSplit() {
		return nil
	}
	return new(m.share)
}

// MovedSlots returns the slots that splits have moved to other groups, oldest first. The caller
// must not modify the result.
func (m *Machine) MovedSlots() []MovedSlots { return m.movedSlots }

// CheckName returns an error that wraps ErrMoved if another group has the slot of a stream.
func (m *Machine) CheckName(name Name) error { return m.checkKey(name.Affinity()) }

// CheckHome returns an error that wraps ErrMoved if the metadata entries with the given home (see
// HomeOf) belong to another group. An empty home has no slot, and never moves.
func (m *Machine) CheckHome(home string) error {
	if home == "" {
		return nil
	}
	return m.checkKey(slot.Home(home))
}

// moved returns an error that wraps ErrMoved if the command belongs to another group.
func (m *Machine) moved(c *Command) error {
	if c.Name != "" {
		return m.checkKey(c.Name.Affinity())
	}
	if c.Metadata != nil && len(c.Metadata.Sets) > 0 {
		// A batch has only one slot, so check its first key.
		return m.CheckHome(HomeOf(c.Metadata.Sets[0].Key))
	}
	return nil
}

func (m *Machine) checkKey(key string) error {
	if m.share.HasKey(key) {
		return nil
	}
	for _, g := range m.movedSlots {
		if g.Share.HasKey(key) {
			return &MovedError{g.Group}
		}
	}
	return ErrMoved
}

// find returns the stream with the given name, whether or not clients can see it. The error is
// ErrNotFound, or wraps ErrMoved or ErrIndex.
func (m *Machine) find(name Name) (*state, error) {
	s, ok := m.streams.Get(name)
	if err := m.Err(); err != nil {
		// Fail even for a cached stream: it may be stale, because a machine with a damaged index
		// applies no commands.
		return nil, err
	}
	if ok {
		return s, nil
	}
	if err := m.checkKey(name.Affinity()); err != nil {
		return nil, err
	}
	return nil, ErrNotFound
}

// Encodings of slots and splits in Raft snapshots.

func appendShare(dst []byte, s slot.Share) []byte {
	for _, v := range [...]uint32{s.Groups, s.Root, s.Parts, s.Part} {
		dst = binary.AppendUvarint(dst, uint64(v))
	}
	return dst
}

func (d *Decoder) share() slot.Share {
	s := slot.Share{Groups: d.uint32(), Root: d.uint32(), Parts: d.uint32(), Part: d.uint32()}
	if !s.Valid() {
		d.Fail()
	}
	return s
}

func (d *Decoder) uint32() uint32 {
	v := d.Uvarint()
	if v > 1<<32-1 {
		d.Fail()
	}
	return uint32(v)
}

func (s *slots) append(dst []byte) []byte {
	dst = binary.AppendUvarint(appendShare(dst, s.share), uint64(s.parent))
	dst = binary.AppendUvarint(dst, uint64(len(s.movedSlots)))
	for _, g := range s.movedSlots {
		dst = binary.AppendUvarint(appendShare(dst, g.Share), uint64(g.Group))
	}
	return dst
}

func (d *Decoder) slots() slots {
	s := slots{share: d.share(), parent: d.uint32()}
	for range d.Count(5) {
		s.movedSlots = append(s.movedSlots, MovedSlots{d.share(), d.uint32()})
	}
	return s
}

func (l *sharedObjects) append(dst []byte) []byte {
	return appendUints(binary.AppendUvarint(dst, uint64(l.group)), l.objects)
}

func (child *Child) append(dst []byte) []byte {
	dst = binary.AppendUvarint(dst, uint64(child.Group))
	dst = binary.AppendUvarint(binary.AppendUvarint(dst, child.Index), child.Term)
	return appendStrings(dst, child.Voters)
}

func (d *Decoder) child() *Child {
	return &Child{Group: d.uint32(), Index: d.Uvarint(), Term: d.Uvarint(), Voters: d.strings()}
}

// read decodes the child group's initial state from r. It fails if that state contains the initial
// state of a further child.
func (child *Child) read(x *Index, r io.Reader) error {
	m, err := x.readSnapshot(r)
	if err != nil {
		return err
	}
	if m.child != nil {
		m.Release()
		return fmt.Errorf("snapshot of the child of a split: %w", ErrCodec)
	}
	m.At(child.Index)
	child.state = m.Freeze()
	child.live.Store(m)
	return nil
}

func appendStrings(dst []byte, vs []string) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(vs)))
	for _, v := range vs {
		dst = appendBytes(dst, v)
	}
	return dst
}

func (d *Decoder) strings() []string {
	vs := make([]string, d.Count(1))
	for i := range vs {
		vs[i] = string(d.Bytes())
	}
	return vs
}
