package stream

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"

	"ursula/core/stream/slot"
)

// SplitPreparation counts the idle streams that a split will move, so that applying the split does
// not read the index. There are three steps:
//   - Machine.BeginPreparation records which streams are idle.
//   - SplitPreparation.Scan counts those, while the machine applies further commands.
//   - Machine.EndPreparation hands the result to the machine.
//
// From the first step on, the machine subtracts each idle stream that changes, and adds each stream
// that it spills. So the totals are exact whenever the split comes. Nothing but the split reads
// them, and they are not stored.
//
// A preparation is only an optimization. A replica without one counts while it applies the split,
// with the same result.
type SplitPreparation struct {
	from    *streamSet
	scanned movingTotals // totals of the streams that were idle at the beginning
	failed  error
	live    *preparedSplit
}

// preparedSplit is the machine's part of a SplitPreparation.
type preparedSplit struct {
	movingTotals             // until ready is set, only the changes since the beginning
	ready        bool        // the totals include the result of the scan
	obsolete     atomic.Bool // the machine no longer needs the scan
}

// errObsolete ends the scan of a machine that has been split, replaced or prepared anew.
var errObsolete = errors.New("the group has changed during the preparation of its split")

// BeginPreparation begins to prepare an OpSplit with the given Command.Group and Command.AllSlots,
// in constant time. It returns nil if there is nothing to prepare. Like Apply, it must not run
// concurrently with any other method.
func (m *Machine) BeginPreparation(child uint32, all bool) *SplitPreparation {
	if m.Prepared(child, all) {
		return nil
	}
	_, moved, _ := m.divide(all)
	t := &m.streams
	t.dropPreparation()
	t.prepared = &preparedSplit{movingTotals: newMovingTotals(m.Group(), child, moved)}
	m.generation++
	return &SplitPreparation{from: t.frozen(), scanned: newMovingTotals(m.Group(), child, moved), live: t.prepared}
}

// Scan reads the index, and calls yield between its rows. It may run concurrently with any method
// of the machine.
func (p *SplitPreparation) Scan(ctx context.Context, yield func()) {
	p.failed = p.scanned.scan(p.from, func() error {
		yield()
		if p.live.obsolete.Load() {
			return errObsolete
		}
		return ctx.Err()
	})
}

// EndPreparation must follow SplitPreparation.Scan, and returns its error, unless the preparation
// has become obsolete. Like Apply, it must not run concurrently with any other method.
func (m *Machine) EndPreparation(p *SplitPreparation) error {
	p.from.refs.release()
	switch t := &m.streams; {
	case t.prepared != p.live:
		return nil
	case p.failed != nil:
		t.dropPreparation()
		return p.failed
	}
	// The scan's maps are the larger ones, so the changes are added to them.
	p.scanned.add(&p.live.movingTotals)
	p.live.movingTotals, p.live.ready = p.scanned, true
	return nil
}

// Prepared reports whether the machine can apply an OpSplit with the given Command.Group and
// Command.AllSlots without reading its index.
func (m *Machine) Prepared(child uint32, all bool) bool {
	_, moved, ok := m.divide(all)
	return !ok || m.hasSplitOff(child) || m.streams.disk == nil || m.streams.preparedFor(child, moved)
}

func (t *streamSet) preparedFor(child uint32, moved slot.Share) bool {
	p := t.prepared
	return p != nil && p.ready && p.child == child && p.share == moved
}

func (t *streamSet) dropPreparation() {
	if t.prepared != nil {
		t.prepared.obsolete.Store(true)
		t.prepared = nil
	}
}

// countIdle keeps a preparation and the totals of a restore current. sign is 1 if s has just been
// spilled, and -1 if it is about to change.
func (t *streamSet) countIdle(s *state, sign int64) {
	if t.idle != nil && !s.absent {
		t.idle.count(s, sign)
	}
	if p := t.prepared; p != nil && !s.absent && p.share.HasKey(s.name.Affinity()) {
		p.countIdle(s, sign)
	}
}

// takeIdleTotals returns the totals of the idle streams in the slots that a split moves, and ends
// any preparation.
func (t *streamSet) takeIdleTotals(parent, child uint32, moved slot.Share) movingTotals {
	defer t.dropPreparation()
	t.idle = nil // the split divides the streams that it counts
	if t.preparedFor(child, moved) {
		return t.prepared.movingTotals
	}
	totals := newMovingTotals(parent, child, moved)
	t.check(totals.scan(t, func() error { return nil }))
	return totals
}

// movingTotals is the part of a group's totals that a split moves to the child.
type movingTotals struct {
	parent, child uint32
	share         slot.Share // the child's slots

	streamTotals // with the parent's object numbers

	// These are the parts of streamSet.sum. They differ because the child has other numbers for the
	// cold objects.
	parentSum, childSum uint64
}

func newMovingTotals(parent, child uint32, moved slot.Share) movingTotals {
	return movingTotals{parent: parent, child: child, share: moved, streamTotals: newStreamTotals()}
}

// scan counts the idle streams in the child's slots: those whose newest index row is current. It
// stops at the first error of proceed.
func (t *movingTotals) scan(from *streamSet, proceed func() error) (err error) {
	if from.disk == nil {
		return nil
	}
	types := new(mediaTypes)
	failed := from.disk.merge(from.disk.stack, []byte{keyEntry}, []byte{keyEntry + 1}, func(key, value []byte, in *layer) bool {
		name := nameOf(key)
		if err = proceed(); err != nil || !t.share.HasKey(name.Affinity()) {
			return err == nil
		}
		if s, cached := tree(&from.cache).Get(name); cached && s.generation != 0 {
			return true
		}
		var s *state
		if s, err = from.disk.decode(in, name, value, types); err == nil && !s.absent {
			t.countIdle(s, 1)
		}
		return err == nil
	})
	return errors.Join(failed, err)
}

// countIdle is count for a stream that is as its index row describes it, and so is a part of
// streamSet.sum.
func (t *movingTotals) countIdle(s *state, sign int64) {
	t.count(s, sign)
	sum := s.checksum()
	t.parentSum += uint64(sign) * sum
	if len(s.cold) > 0 {
		moved := *s
		moved.cold = t.translated(s.cold)
		sum = moved.checksum()
	}
	t.childSum += uint64(sign) * sum
}

// translated returns a copy of flushed ranges with the child's object numbers.
func (t *movingTotals) translated(ranges []coldRange) []coldRange {
	ranges = slices.Clone(ranges)
	for i := range ranges {
		ranges[i].object = translate(t.parent, t.child, ranges[i].object)
	}
	return ranges
}

func (t *movingTotals) add(u *movingTotals) {
	t.streamTotals.add(&u.streamTotals)
	t.parentSum, t.childSum = t.parentSum+u.parentSum, t.childSum+u.childSum
}
