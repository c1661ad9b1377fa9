package routing

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"ursula/core/base/dirty"
	"ursula/core/stream"
)

// Record is the metadata entry RecordKey.
type Record interface {
	// Next waits until the entry has a later version than the given one. It fails only when ctx
	// ends.
	Next(ctx context.Context, version uint64) (value []byte, now uint64, err error)
	// Update replaces the value by what change returns, atomically. nil leaves it as it is.
	Update(ctx context.Context, change func(value []byte) ([]byte, error)) error
}

// Parent is the state of a local replica, as far as splits depend on it.
type Parent struct {
	Child    *stream.Child // the initial state of the child of a split in progress, or nil
	Children []uint32      // the groups that it has given slots to, at the same instant
	Leads    bool
	Streams  int
}

// Host has this node's replicas. Its methods may be called concurrently for different groups.
type Host interface {
	// SplitState describes the replica of a group; ok is false if there is none.
	SplitState(group uint32) (p Parent, ok bool)
	// PrepareSplit moves idle streams out of memory, and counts those that a split will move, so
	// that the replica does not pause for them. It returns at once if that has been done.
	PrepareSplit(ctx context.Context, parent, child uint32, all bool) error
	// OthersPreparing reports whether another voter of a group says that it has not finished
	// PrepareSplit.
	OthersPreparing(ctx context.Context, parent uint32) bool
	// BeginSplit proposes that a group which this node leads gives half or all of its slots to a
	// child.
	BeginSplit(ctx context.Context, parent, child uint32, all bool) error
	// OpenChild opens this node's replica of a child, if it is to have one and has none yet.
	OpenChild(ctx context.Context, parent uint32, child *stream.Child) error
	// StoredByAll reports whether all voters of a child have its initial state on disk.
	StoredByAll(ctx context.Context, child uint32) bool
	// EndSplit proposes that a parent drops the initial state of its child.
	EndSplit(ctx context.Context, parent, child uint32) error
}

// SplitterOptions are the dependencies of a Splitter. All are required.
type SplitterOptions struct {
	Table  *Table
	Record Record
	Host   Host
	// Published reports whether readers of the object store know a group. It is true if there is no
	// manifest.
	Published func(ctx context.Context, group uint32) bool
	// Rerouted is called for each group when a new map is adopted. It must not block.
	Rerouted func(group uint32)
	Logger   *slog.Logger
}

// Splitter plans splits in the shared map, carries them out where this node leads, and keeps a
// Table up to date. Every step follows from replicated state, so it can be continued after a
// restart or by another leader.
type Splitter struct {
	o       SplitterOptions
	pending *dirty.Set[uint32] // groups that may have a split to continue
}

// NewSplitter returns a Splitter that does nothing until Run or Follow is called.
func NewSplitter(o SplitterOptions) *Splitter {
	return &Splitter{o: o, pending: dirty.NewSet[uint32]()}
}

// Split plans that a group gives half of its slots, or all of them, to a new group, and returns
// that group's number. The group's leader carries the plan out. Split may be repeated. The error
// wraps ErrFull if the group cannot be split.
func (s *Splitter) Split(ctx context.Context, group uint32, all bool) (child uint32, err error) {
	err = s.change(ctx, func(m *Map) (next *Map, err error) {
		if int(group) >= m.Groups() {
			return nil, fmt.Errorf("%w: there is no group %d", ErrFull, group)
		}
		child = m.At(group).Into
		if child != 0 {
			return m, nil
		}
		next, child, err = m.Reserve(group, all)
		return next, err
	})
	return child, err
}

// Slots returns, by group, the number of slots in the shared map, and the child of a planned split
// or 0.
func (s *Splitter) Slots() (slots []int, into []uint32) {
	for _, g := range s.o.Table.Shared().groups {
		slots, into = append(slots, g.Share.Slots()), append(into, g.Into)
	}
	return slots, into
}

// Follow adopts each new version of the shared map until ctx ends.
func (s *Splitter) Follow(ctx context.Context) {
	for known := uint64(0); ; {
		value, version, err := s.o.Record.Next(ctx, known)
		if err != nil {
			return
		}
		known = version
		m, err := DecodeMap(value)
		if err == nil {
			err = s.adopt(m)
		}
		if err != nil {
			s.o.Logger.Error("a new map of slots is not taken over", "error", err)
		}
	}
}

// AdoptRestored takes the place of Follow on a standalone node. That plans no splits, but may be
// the restore of a cluster that has had some. value is the shared map, or nil. One with a planned
// split is not from a restore, and is left alone.
func (s *Splitter) AdoptRestored(value []byte) {
	if value == nil {
		return
	}
	m, err := DecodeMap(value)
	if err == nil && len(m.Created()) == m.Groups() {
		err = s.adopt(m)
	}
	if err != nil {
		s.o.Logger.Error("the restored map of slots is not taken over", "error", err)
	}
}

func (s *Splitter) adopt(m *Map) error {
	return s.o.Table.adopt(m, func() {
		for id, g := range m.groups {
			if g.Into != 0 {
				s.Wake(uint32(id))
			}
			s.o.Rerouted(uint32(id))
		}
	})
}

// change updates the shared map.
func (s *Splitter) change(ctx context.Context, change func(*Map) (*Map, error)) error {
	var next *Map
	err := s.o.Record.Update(ctx, func(value []byte) (_ []byte, err error) {
		now := NewMap(s.o.Table.Map().initial)
		if value != nil {
			if now, err = DecodeMap(value); err != nil {
				return nil, err
			}
		}
		if next, err = change(now); err != nil || next == now {
			return nil, err
		}
		return next.Encode()
	})
	if err != nil {
		return err
	}
	return s.adopt(next)
}

// Wake makes Run examine a group. It does not block.
func (s *Splitter) Wake(group uint32) { s.pending.Mark(group) }

const (
	splitPoll     = 100 * time.Millisecond // interval between two steps of a split
	publishedPoll = time.Second            // interval between two reads of the object store

	// A prepared leader waits for the other voters for othersWait, and streamWait more for each
	// stream: 21 minutes for 10 million. A voter may be busy, or have received the group only just
	// now. One that takes longer pauses while it applies the split, but must not keep the group
	// from splitting.
	othersWait = time.Minute
	streamWait = 120 * time.Microsecond
)

var errUnpublished = errors.New("readers of the object store do not know the new group yet")

// Run carries out planned splits until ctx ends.
//
// Each group has a goroutine. A step may wait long for the object store or another node, and must
// not delay the opening of another group's child, whose streams are unavailable until then.
func (s *Splitter) Run(ctx context.Context) {
	var drivers sync.WaitGroup
	defer drivers.Wait()
	woken := make(map[uint32]chan struct{}) // by group
	for {
		for id := range s.pending.Take() {
			if woken[id] == nil {
				wake := make(chan struct{}, 1)
				woken[id] = wake
				drivers.Go(func() { s.drive(ctx, id, wake) })
			}
			dirty.Wake(woken[id])
		}
		select {
		case <-ctx.Done():
			return
		case <-s.pending.Kicked():
		}
	}
}

// drive takes the steps of a group's splits until ctx ends.
func (s *Splitter) drive(ctx context.Context, id uint32, woken <-chan struct{}) {
	var again <-chan time.Time
	var waiting wait
	for {
		select {
		case <-ctx.Done():
			return
		case <-woken:
		case <-again:
		}
		switch done, err := s.step(ctx, id, &waiting); {
		case done || ctx.Err() != nil:
			again = nil
		case errors.Is(err, errUnpublished):
			again = time.After(publishedPoll)
		default:
			again = time.After(splitPoll)
			if err != nil {
				s.o.Logger.Warn("cannot complete a split yet", "group", id, "error", err)
			}
		}
	}
}

// wait records since when a prepared leader has been waiting to split off a child.
type wait struct {
	child uint32
	since time.Time
}

// over begins the wait for a child unless it has begun, and reports whether it has lasted long
// enough.
func (w *wait) over(child uint32, streams int) bool {
	if w.child != child {
		*w = wait{child, time.Now()}
	}
	return time.Since(w.since) >= othersWait+time.Duration(streams)*streamWait
}

// step takes the next step of a group's split. done is true if no split is planned or in progress.
func (s *Splitter) step(ctx context.Context, id uint32, waiting *wait) (done bool, err error) {
	p, ok := s.o.Host.SplitState(id)
	plan := s.o.Table.Planned(id)
	if !ok || p.Child == nil && plan.Into == 0 {
		return true, nil
	}
	if p.Child != nil {
		err = s.o.Host.OpenChild(ctx, id, p.Child)
	} else if !slices.Contains(p.Children, plan.Into) {
		err = s.o.Host.PrepareSplit(ctx, id, plan.Into, plan.All)
		p, _ = s.o.Host.SplitState(id) // PrepareSplit may have taken long
	}
	switch {
	case err != nil || !p.Leads:
		return false, err
	case p.Child != nil:
		return false, s.finish(ctx, id, p.Child.Group)
	case slices.Contains(p.Children, plan.Into): // an earlier leader failed to record it
		return false, s.record(ctx, id, plan.Into)
	case int(id) >= s.o.Table.Shared().Initial() && !s.o.Published(ctx, id):
		// The child's root would precede the group's own, and a restore would find no root for the
		// group's slots.
		return false, errUnpublished
	case !waiting.over(plan.Into, p.Streams) && s.o.Host.OthersPreparing(ctx, id):
		return false, nil
	}
	return false, s.o.Host.BeginSplit(ctx, id, plan.Into, plan.All)
}

// finish records the split once all voters of the child have its state on disk. From then on the
// child's replicas may move, and other groups may split.
//
// The parent keeps the child's state, and cannot split again, until the child is in the object
// store: a restore may need the parent's root for half of its slots, and could not create a group
// of three quarters.
func (s *Splitter) finish(ctx context.Context, parent, child uint32) error {
	if !s.o.Table.HasSplit(parent, child) {
		if !s.o.Host.StoredByAll(ctx, child) {
			return nil
		}
		if err := s.record(ctx, parent, child); err != nil {
			return err
		}
	}
	if !s.o.Published(ctx, child) {
		return errUnpublished
	}
	if err := s.o.Host.EndSplit(ctx, parent, child); err != nil {
		return err
	}
	s.o.Logger.Info("split is complete", "group", parent, "new", child)
	return nil
}

// record moves the slots in the shared map.
func (s *Splitter) record(ctx context.Context, parent, child uint32) error {
	return s.change(ctx, func(m *Map) (*Map, error) {
		if m.At(parent).Into != child { // already recorded, and another split may be planned
			return m, nil
		}
		return m.Split(parent), nil
	})
}
