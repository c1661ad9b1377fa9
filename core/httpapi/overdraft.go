package httpapi

import (
	"context"
	"slices"
	"sync/atomic"
	"time"
)

// overdraft is the permission for one request body at a time to exceed the memory budget.
//
// A body reserves memory as its bytes arrive, and again to decompress and convert them. So all of
// the budget can be held by bodies that wait for more. The body with the overdraft finishes without
// waiting, and its memory and the overdraft pass to the next.
type overdraft struct {
	taken    chan struct{} // has an element while a body has the overdraft
	releases atomic.Uint64
	holder   atomic.Pointer[overdraftHolder] // nil while the overdraft is free
}

// overdraftHolder is the upload that has an overdraft.
type overdraftHolder struct {
	transfer *transfer
	since    time.Time
}

func newOverdraft() *overdraft { return &overdraft{taken: make(chan struct{}, 1)} }

func (o *overdraft) tryAcquire() bool {
	select {
	case o.taken <- struct{}{}:
		return true
	default:
		return false
	}
}

// acquire waits for the overdraft. It returns false if ctx ends first.
func (o *overdraft) acquire(ctx context.Context) bool {
	select {
	case o.taken <- struct{}{}:
		return true
	case <-ctx.Done():
		return false
	}
}

func (o *overdraft) release() {
	o.releases.Add(1) // first, so that a waiter that finds no holder sees the release
	o.holder.Store(nil)
	<-o.taken
}

// evictSlowHolder aborts the upload that has had the overdraft for at least the given time, if that
// upload is waiting for its client. It reports whether the holder is evicted, by this call or an
// earlier one.
func (o *overdraft) evictSlowHolder(held time.Duration) bool {
	holder := o.holder.Load()
	if holder == nil || time.Since(holder.since) < held {
		return false
	}
	return holder.transfer.evictIfActive()
}

// reserve provides n bytes for the body in total. If o is nil, or the body holds no memory yet, it
// waits for the budget. Otherwise it takes the budget's memory or the overdraft o, whichever is
// available first.
func (b *body) reserve(ctx context.Context, n int64, o *overdraft) error {
	b.needs = n
	switch {
	case o == nil || b.mem.all == 0 || b.mem.noWait:
		return b.mem.growTo(ctx, n)
	case b.mem.tryGrowTo(ctx, n):
		b.releaseOverdrafts()
		return nil
	case slices.Contains(b.overdrafts, o):
		return nil
	case o.tryAcquire():
		b.holdOverdraft(o)
		return nil
	}
	return b.awaitMemoryOr(ctx, o)
}

// awaitMemoryOr waits until the budget has the memory that the body needs, or o is free.
func (b *body) awaitMemoryOr(ctx context.Context, o *overdraft) error {
	waiting, stop := context.WithCancel(ctx)
	acquired := make(chan bool, 1)
	go func() {
		acquired <- o.acquire(waiting)
		stop()
	}()
	err := b.awaitMemory(waiting, o)
	stop()
	hasOverdraft := <-acquired
	if hasOverdraft {
		b.holdOverdraft(o)
	}
	switch {
	case err == nil:
		b.releaseOverdrafts()
	case hasOverdraft && err != errEvicted:
		return ctx.Err()
	}
	return err
}

// awaitMemory waits for the memory that the body needs. It waits beyond memory.wait as long as the
// queue for o advances, because a refusal would discard an upload whose turn is coming. If a slow
// client holds up the queue, its upload is refused in place of all that wait.
func (b *body) awaitMemory(ctx context.Context, o *overdraft) error {
	for evicting := false; ; {
		releases := o.releases.Load()
		err := b.mem.growTo(ctx, b.needs)
		if err == nil || err == errEvicted || ctx.Err() != nil {
			return err
		}
		if o.releases.Load() != releases {
			evicting = false
			continue
		}
		if evicting { // the eviction has not helped
			return err
		}
		evicting = o.evictSlowHolder(b.mem.memory.wait / 2)
		if !evicting && o.releases.Load() == releases {
			return err
		}
	}
}

// holdOverdraft records that the body has acquired o.
func (b *body) holdOverdraft(o *overdraft) {
	b.overdrafts = append(b.overdrafts, o)
	o.holder.Store(&overdraftHolder{transfer: b.mem.transfer, since: time.Now()})
}

// repay releases the body's overdrafts if the budget now has the memory that the body needs.
func (b *body) repay(ctx context.Context) {
	if len(b.overdrafts) > 0 && b.mem.tryGrowTo(ctx, b.needs) {
		b.releaseOverdrafts()
	}
}

func (b *body) releaseOverdrafts() {
	for _, o := range b.overdrafts {
		o.release()
	}
	b.overdrafts = nil
}
