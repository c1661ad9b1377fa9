// Package fair divides a limited resource among clients, so that none of them can keep it from the
// others.
//
// A client may take all that is free. When the resource is used up, the largest user yields first:
// what is released goes to the waiting client that holds least, and claims can be evicted for a
// client that holds less than their owner.
//
// Invariants:
//   - the claims of a Budget never exceed its size. An evicted claim counts until it is released;
//   - a claim is evicted only for another client, which then still holds less than the owner did;
//   - the waits of one client end in the order in which they began.
//
// The package does not know what the resource is, or who the clients are.
package fair

import (
	"container/list"
	"context"
	"math"
	"sync"
	"time"
)

// Holder is the owner of a claim.
type Holder interface {
	// Evict makes the holder release its claim soon, or returns false if it cannot. It is called
	// with the budget's lock, so it must neither block nor use the budget.
	Evict() bool
}

// Budget is an amount of a resource. Its methods, and those of its claims, may be called
// concurrently.
type Budget struct {
	size int64

	mu       sync.Mutex
	used     int64
	accounts map[string]*account // accounts of the clients that hold or wait
	holders  ranking             // accounts that hold something, largest first
	waiting  ranking             // accounts with waits, in the order in which they are served
	// entitled lists each *waiter for which claims were evicted. They are served before all others.
	entitled list.List
	waits    uint64 // the number of the last waiter
}

// account is what one client holds and waits for.
type account struct {
	client    string
	held      int64     // amount held, excluding evicted claims
	newest    *Claim    // the end of the list of these claims
	waits     list.List // element values are *waiter
	heapIndex [2]int    // index in Budget.holders and Budget.waiting, plus one; 0 if absent
}

// next returns the oldest waiter.
func (a *account) next() *waiter { return a.waits.Front().Value.(*waiter) }

// waiter is a claim that wants to grow.
type waiter struct {
	claim   *Claim
	n       int64
	number  uint64
	queue   *list.List // nil after it has ended
	element *list.Element
	served  chan struct{}
}

// New returns an unused budget.
func New(size int64) *Budget {
	b := &Budget{size: size, accounts: make(map[string]*account)}
	b.holders = ranking{slot: 0, before: func(x, y *account) bool { return x.held > y.held }}
	b.waiting = ranking{slot: 1, before: func(x, y *account) bool {
		if ahead := y.held + y.next().n - x.held - x.next().n; ahead != 0 {
			return ahead > 0
		}
		return x.next().number < y.next().number
	}}
	return b
}

// Size returns the amount that all claims share.
func (b *Budget) Size() int64 { return b.size }

// Free returns the amount that no claim holds.
func (b *Budget) Free() int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.size - b.used
}

// Claim returns an empty claim of a client. Without a holder it is never evicted.
func (b *Budget) Claim(client string, holder Holder) Claim {
	return Claim{budget: b, client: client, holder: holder}
}

// Claim is the part of a budget that one request holds. It must not be copied after its first use,
// and at most one call at a time may wait for it to grow.
type Claim struct {
	budget *Budget
	client string
	holder Holder

	// Guarded by budget.mu.
	size         int64
	evicted      bool // stays set until the claim is empty
	older, newer *Claim
}

// TryGrow adds n to the claim if that much is free, and no waiting client comes first.
func (c *Claim) TryGrow(n int64) bool {
	c.budget.mu.Lock()
	defer c.budget.mu.Unlock()
	return c.budget.tryGrow(c, n)
}

// GrowOrEvict is TryGrow for callers that must not wait. If it fails, it evicts claims of larger
// users, so that a later call succeeds.
func (c *Claim) GrowOrEvict(n int64) bool {
	b := c.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.tryGrow(c, n) {
		return true
	}
	b.evictFor(c, n)
	return false
}

// Seize adds n to the claim, and evicts claims of larger users if that much is not free. It waits
// only for those to be released, at most until ctx ends.
func (c *Claim) Seize(ctx context.Context, n int64) bool {
	b := c.budget
	b.mu.Lock()
	if grown := b.tryGrow(c, n); grown || !b.evictFor(c, n) {
		b.mu.Unlock()
		return grown
	}
	w := &waiter{claim: c, n: n, served: make(chan struct{})}
	b.enqueue(w, &b.entitled)
	b.mu.Unlock()
	return b.await(ctx, w, nil)
}

// NeverEvict, as the evictAfter of Grow, disables eviction.
const NeverEvict time.Duration = math.MaxInt64

// Grow adds n to the claim, waiting until ctx ends if necessary. After waiting for evictAfter, it
// evicts claims of larger users.
func (c *Claim) Grow(ctx context.Context, n int64, evictAfter time.Duration) bool {
	b := c.budget
	b.mu.Lock()
	if grown := b.tryGrow(c, n); grown || n > b.size {
		b.mu.Unlock()
		return grown
	}
	b.waits++
	w := &waiter{claim: c, n: n, number: b.waits, served: make(chan struct{})}
	b.enqueue(w, &b.account(c.client).waits)
	b.mu.Unlock()
	evictTimer := time.NewTimer(evictAfter)
	defer evictTimer.Stop()
	return b.await(ctx, w, evictTimer.C)
}

// Shrink releases what the claim has above size.
func (c *Claim) Shrink(size int64) {
	b := c.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	if size < c.size {
		b.resize(c, size)
		b.serve()
	}
}

// Release empties the claim. It may grow again afterwards.
func (c *Claim) Release() { c.Shrink(0) }

func (b *Budget) await(ctx context.Context, w *waiter, evictTimer <-chan time.Time) bool {
	for {
		select {
		case <-w.served:
			return true
		case <-evictTimer:
			b.mu.Lock()
			if w.queue != nil && b.evictFor(w.claim, w.n) {
				b.dequeue(w)
				b.enqueue(w, &b.entitled)
			}
			b.mu.Unlock()
		case <-ctx.Done():
			return b.abandon(w)
		}
	}
}

// abandon ends a wait, and reports whether it was served before.
func (b *Budget) abandon(w *waiter) (served bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if w.queue == nil {
		return true
	}
	b.dequeue(w)
	b.serve()
	return false
}

// The remaining methods need b.mu.

func (b *Budget) tryGrow(c *Claim, n int64) bool {
	if b.used+n > b.size || b.entitled.Len() > 0 {
		return false
	}
	if first := b.waiting.first(); first != nil {
		if own := b.accounts[c.client]; own != nil && own.waits.Len() > 0 || b.held(c.client)+n >= first.held+first.next().n {
			return false
		}
	}
	b.resize(c, c.size+n)
	return true
}

func (b *Budget) held(client string) int64 {
	if a := b.accounts[client]; a != nil {
		return a.held
	}
	return 0
}

func (b *Budget) account(client string) *account {
	a := b.accounts[client]
	if a == nil {
		a = &account{client: client}
		b.accounts[client] = a
	}
	return a
}

// rank updates both heaps, and drops an unused account. Call it after each change of an account.
func (b *Budget) rank(a *account) {
	b.holders.update(a, a.held > 0)
	b.waiting.update(a, a.waits.Len() > 0)
	if a.held == 0 && a.waits.Len() == 0 {
		delete(b.accounts, a.client)
	}
}

func (b *Budget) resize(c *Claim, size int64) {
	before := c.size
	c.size, b.used = size, b.used+size-before
	if c.evicted || size == before {
		c.evicted = c.evicted && size > 0
		return
	}
	a := b.account(c.client)
	if before == 0 {
		a.link(c)
	} else if size == 0 {
		a.unlink(c)
	}
	a.held += size - before
	b.rank(a)
}

func (a *account) link(c *Claim) {
	c.older = a.newest
	if c.older != nil {
		c.older.newer = c
	}
	a.newest = c
}

func (a *account) unlink(c *Claim) {
	if c.older != nil {
		c.older.newer = c.newer
	}
	if c.newer != nil {
		c.newer.older = c.older
	} else {
		a.newest = c.older
	}
	c.older, c.newer = nil, nil
}

func (b *Budget) enqueue(w *waiter, queue *list.List) {
	w.queue, w.element = queue, queue.PushBack(w)
	b.rank(b.account(w.claim.client))
	b.serve()
}

func (b *Budget) dequeue(w *waiter) {
	w.queue.Remove(w.element)
	w.queue = nil
	b.rank(b.account(w.claim.client))
}

// serve grants waiters their amounts, in order, until one does not fit.
func (b *Budget) serve() {
	for {
		var w *waiter
		if e := b.entitled.Front(); e != nil {
			w = e.Value.(*waiter)
		} else if a := b.waiting.first(); a != nil {
			w = a.next()
		}
		if w == nil || b.used+w.n > b.size {
			return
		}
		b.dequeue(w)
		b.resize(w.claim, w.claim.size+w.n)
		close(w.served)
	}
}

// evictFor evicts the newest claims of the largest users, as long as those hold more than c's
// client would with n more. It reports whether that makes room for n.
func (b *Budget) evictFor(c *Claim, n int64) bool {
	after, lacking := b.held(c.client)+n, n
	if b.entitled.Len() > 0 { // the free amount is reserved for them
		for e := b.entitled.Front(); e != nil; e = e.Next() {
			if w := e.Value.(*waiter); w.claim.client == c.client {
				after += w.n
			}
		}
	} else {
		lacking -= b.size - b.used
		if lacking <= 0 { // others wait, and come first
			return false
		}
	}
	var skipped []*account // none of whose claims can be evicted now
	for a := b.holders.first(); lacking > 0 && a != nil && a.held > after && len(skipped) < maxSkipped; a = b.holders.first() {
		victim := a.newest
		for victim != nil && (victim.holder == nil || !victim.holder.Evict()) {
			victim = victim.older
		}
		if victim == nil {
			b.holders.update(a, false)
			skipped = append(skipped, a)
			continue
		}
		a.unlink(victim)
		victim.evicted, a.held, lacking = true, a.held-victim.size, lacking-victim.size
		b.rank(a)
	}
	for _, a := range skipped {
		b.rank(a)
	}
	return lacking <= 0
}

// maxSkipped limits the accounts without evictable claims that one eviction examines.
const maxSkipped = 16
