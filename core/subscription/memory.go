package subscription

import (
	"context"
	"fmt"
	"math"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"ursula/core/subscription/state"
)

// memory divides Limits.Memory and Limits.Work. DESIGN.md lists the parts.
type memory struct {
	limit     int64        // memory limit of the metadata entries
	inherited atomic.Int64 // see Manager.Inherit
	reserved  atomic.Int64 // bytes of entries that are staged and not yet committed

	workLimit int64
	work      *semaphore.Weighted // memory for what operations read and build
	overdraft chan struct{}       // has an element while one operation may exceed the free memory
	advance   *semaphore.Weighted // the part of work that operations may hold before their probe

	awaitWork, awaitOverdraft atomic.Int32 // operations that wait for each
}

func newMemory(l Limits) *memory {
	return &memory{
		limit:     l.Memory,
		workLimit: l.Work,
		work:      semaphore.NewWeighted(l.Work / 2),
		overdraft: make(chan struct{}, 1),
		advance:   semaphore.NewWeighted(l.Work / 8),
	}
}

// RequestShare returns how much of Limits.Memory requests may fill. The rest is for the streams
// that patterns find later.
func RequestShare(limit int64) int64 { return limit - limit/4 }

// unlimited is the default of Limits.Memory. Sums of a few such amounts do not overflow.
const unlimited = math.MaxInt64 / 8

// Estimates of what an operation holds, in bytes.
const (
	linkWork    = 320     // one loaded link, without the error of its attempt
	streamWork  = 1408    // a stream's tail, view and staged link, without the copies of its path
	listingWork = 2 << 20 // one step of a listing
	freeWork    = 8 << 10 // uncounted amount; the connection and delivery limits bound the sum
	minGrant    = 64 << 10
)

func workFor(path string) int64 { return streamWork + 3*int64(len(path)) }

// workWait is how long an operation waits for memory.
const workWait = 10 * time.Second

// allowance is the memory of one operation. It belongs to one goroutine, which calls release.
//
// An operation waits for memory.work only while it holds nothing. If it later needs more than is
// free, it waits for the overdraft, whose holder waits for no memory. So operations cannot
// deadlock, and at most one exceeds the budget.
type allowance struct {
	memory        *memory
	granted, used int64
	overdrawn     bool
	reserved      int64

	// probe, unless nil, waits for something that the operation needs at its end. Until it has
	// succeeded, the operation gets only an advance, so that an outage leaves memory to others.
	probe    func(context.Context) error
	probeErr error
	advanced int64 // the part of granted that is an advance
}

// use waits until the operation may hold n more bytes, and counts them.
func (a *allowance) use(ctx context.Context, n int64) error {
	err := a.expect(ctx, n)
	a.used += n
	return err
}

// expect waits until the operation may hold n more bytes.
func (a *allowance) expect(ctx context.Context, n int64) (err error) {
	m, want := a.memory, a.used+n
	if a.overdrawn || want <= max(a.granted, freeWork) {
		return nil
	}
	want = max(want, minGrant)
	if a.probe != nil {
		if a.tryAdvance(want - a.granted) {
			return nil
		}
		a.probeErr, a.probe = a.probe(ctx), nil
	}
	if a.probeErr != nil {
		return a.probeErr
	}
	ordinary := want <= m.workLimit/4 // a larger one would keep the small ones waiting
	if ordinary && m.work.TryAcquire(want-a.granted) {
		a.granted = want
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, workWait)
	defer cancel()
	if ordinary && a.granted == 0 {
		m.awaitWork.Add(1)
		defer m.awaitWork.Add(-1)
		if err = m.work.Acquire(ctx, want); err == nil {
			a.granted = want
		}
		return wrap("wait for memory", err)
	}
	m.awaitOverdraft.Add(1)
	defer m.awaitOverdraft.Add(-1)
	select {
	case m.overdraft <- struct{}{}:
		a.overdrawn = true
		return nil
	case <-ctx.Done():
		return wrap("wait for memory", ctx.Err())
	}
}

// tryAdvance adds n bytes to the grant if they are free, also in memory.advance.
func (a *allowance) tryAdvance(n int64) bool {
	if !a.memory.advance.TryAcquire(n) {
		return false
	}
	if !a.memory.work.TryAcquire(n) {
		a.memory.advance.Release(n)
		return false
	}
	a.granted, a.advanced = a.granted+n, a.advanced+n
	return true
}

// blocksOthers reports whether another operation waits for memory that this one holds.
func (a *allowance) blocksOthers() bool {
	m := a.memory
	return a.granted > 0 && m.awaitWork.Load() > 0 || a.overdrawn && m.awaitOverdraft.Load() > 0
}

// reset forgets a draft. The operation keeps its grant, so that it does not queue again after a
// conflict.
func (a *allowance) reset() {
	a.memory.reserved.Add(-a.reserved)
	a.used, a.reserved = 0, 0
}

func (a *allowance) release() {
	a.reset()
	if a.granted > 0 {
		a.memory.work.Release(a.granted)
		a.memory.advance.Release(a.advanced)
	}
	if a.overdrawn {
		<-a.memory.overdraft
	}
}

// Reserve reserves memory for metadata entries that the draft adds, provided that so many spare
// bytes stay free. The error wraps ErrLimit.
func (d *draft) Reserve(bytes, spare int64) error {
	if err := d.CheckStored(); err != nil {
		return err
	}
	a := d.allowance
	// Reserve first, so that a commit which ends meanwhile is counted at least once.
	reserved := a.memory.reserved.Add(bytes)
	used, limit := d.store.metadata.Memory(Home(d.Head.ID))
	limit = min(limit, a.memory.limit)
	extra := min(max(a.memory.inherited.Load()-limit/2, 0), limit)
	if d.Requested {
		limit = RequestShare(limit)
	}
	if used+reserved+spare > limit+extra {
		a.memory.reserved.Add(-bytes)
		return fmt.Errorf("%w: the memory for subscriptions and their streams is used up: delete some, or give every node more memory", ErrLimit)
	}
	a.reserved += bytes
	return nil
}

// MaxStored limits the stored size of a group's subscriptions. A checkpoint writes all metadata
// entries as one object, and fails beyond 1 GiB. The rest is for other entries, for those that
// grow, and for concurrent commits.
const MaxStored = 896 << 20

// CheckStored returns an error that wraps ErrLimit if the subscription's group takes no further
// metadata entries.
func (d *draft) CheckStored() error {
	if d.store.metadata.Stored(Home(d.Head.ID))+d.allowance.reserved >= MaxStored {
		return fmt.Errorf("%w: the subscriptions of one group and their streams may take %d MiB in a checkpoint: delete some, or split the group",
			ErrLimit, MaxStored>>20)
	}
	return nil
}

// fewWaiting is the memory of dirty paths, and of a backlog, that a subscription may always have.
const fewWaiting = 2 << 10

// limitWaiting counts the paths that wait in an entry. If those of all entries take too much
// memory, the entry drops its own, and a listing finds them again.
func (s *scheduler) limitWaiting(e *entry) {
	s.countWaiting(e)
	if s.waiting <= s.options.Limits.Work/4 {
		return
	}
	if e.dirty.Bytes > fewWaiting {
		e.dirty = state.Dirty{Scope: state.Selected}
	}
	if e.uninspected.Bytes > fewWaiting {
		e.uninspected = state.Dirty{Scope: state.Linked}
	}
	if e.shortlist.memory() > fewWaiting {
		e.shortlist = nil
	}
	if e.backlog.Bytes > fewWaiting && !e.busy {
		e.backlog = e.backlog.Shed()
	}
	s.countWaiting(e)
}

func (s *scheduler) countWaiting(e *entry) {
	s.waiting -= e.waiting
	e.waiting = 0
	if !e.dropped {
		e.waiting = e.dirty.Bytes + e.checking.Bytes + e.uninspected.Bytes + e.backlog.Bytes + e.shortlist.memory()
	}
	s.waiting += e.waiting
}
