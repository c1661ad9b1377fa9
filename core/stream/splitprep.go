package stream

import (
	"context"
	"errors"
	"slices"
	"strings"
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

// countIdle keeps a preparation current. sign is 1 if s has just been spilled, and -1 if it is
// about to change.
func (t *streamSet) countIdle(s *state, sign int64) {
	if p := t.prepared; p != nil && !s.absent && p.share.HasKey(s.name.Affinity()) {
		p.countIdle(s, sign)
	}
}

// takeIdleTotals returns the totals of the idle streams in the slots that a split moves, and ends
// any preparation.
func (t *streamSet) takeIdleTotals(parent, child uint32, moved slot.Share) movingTotals {
	defer t.dropPreparation()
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

	streams, internal, expired int
	buckets                    map[string]bucketTotals
	// objects holds the counters of the moving ranges, by the parent's object numbers.
	objects map[uint64]object

	// These are the parts of streamSet.sum. They differ because the child has other numbers for the
	// cold objects.
	parentSum, childSum uint64
}

// bucketTotals is the moving part of a bucket's usage.
type bucketTotals struct {
	// entries counts the moving entries. The child gets an account for the bucket even if they
	// count toward nothing else.
	entries        int64
	streams, bytes int64
	overhead       Overhead
}

func newMovingTotals(parent, child uint32, moved slot.Share) movingTotals {
	return movingTotals{
		parent: parent, child: child, share: moved, buckets: make(map[string]bucketTotals), objects: make(map[uint64]object),
	}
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

// count adds a stream to the totals, or subtracts it if sign is -1.
func (t *movingTotals) count(s *state, sign int64) {
	b := bucketTotals{entries: 1, bytes: s.stored(), overhead: s.overhead()}
	t.streams += int(sign)
	if s.name.isInternal() {
		t.internal += int(sign)
	} else if s.isLive() {
		b.streams = 1
	}
	if s.expiredAt != 0 {
		t.expired += int(sign)
	}
	t.addBucket(s.name.Bucket(), b, sign)
	for i, r := range s.cold {
		var o object
		o.count(s.name, s.rangeBytes(i), sign)
		t.addObject(r.object, o)
	}
}

func (t *movingTotals) add(u *movingTotals) {
	t.streams, t.internal, t.expired = t.streams+u.streams, t.internal+u.internal, t.expired+u.expired
	t.parentSum, t.childSum = t.parentSum+u.parentSum, t.childSum+u.childSum
	for bucket, b := range u.buckets {
		t.addBucket(bucket, b, 1)
	}
	for id, o := range u.objects {
		t.addObject(id, o)
	}
}

// addBucket keeps no bucket whose totals are all zero, so that only those with moving streams
// remain in the end.
func (t *movingTotals) addBucket(bucket string, b bucketTotals, sign int64) {
	sum := t.buckets[bucket]
	sum.entries, sum.streams, sum.bytes = sum.entries+sign*b.entries, sum.streams+sign*b.streams, sum.bytes+sign*b.bytes
	sum.overhead.add(b.overhead, sign)
	if sum == (bucketTotals{}) {
		delete(t.buckets, bucket)
		return
	}
	t.buckets[strings.Clone(bucket)] = sum // the name may point into a log entry
}

// addObject keeps no object whose counters are all zero, so that only those with moving ranges
// remain in the end.
func (t *movingTotals) addObject(id uint64, o object) {
	sum := t.objects[id]
	sum.ranges, sum.bytes, sum.names = sum.ranges+o.ranges, sum.bytes+o.bytes, sum.names+o.names
	if sum == (object{}) {
		delete(t.objects, id)
		return
	}
	t.objects[id] = sum
}
