package cold

import (
	"errors"
	"fmt"
	"sync/atomic"

	"ursula/core/base/dirty"
)

// ErrOverBudget means that the node's hot bytes have reached the reject watermark. The append can
// be retried after a flush.
var ErrOverBudget = errors.New("hot byte budget is exhausted (--hot-bytes)")

// Watermarks are the thresholds of hot (in-memory) bytes for flushing, evicting and rejecting
// appends.
type Watermarks struct {
	Flush  int64 // above this many unflushed bytes, the node flushes to the object store
	Evict  int64 // above this many hot bytes, flushed ones are dropped from memory
	Reject int64 // above this many hot bytes, appends are rejected
}

// Validate returns an error unless 0 < Flush < Evict < Reject.
func (m Watermarks) Validate() error {
	if m.Flush <= 0 || m.Evict <= m.Flush || m.Reject <= m.Evict {
		return fmt.Errorf("hot byte watermarks must satisfy 0 < flush < evict < reject, not %d, %d, %d",
			m.Flush, m.Evict, m.Reject)
	}
	return nil
}

// Budget counts the stream bytes that a node holds in memory, flushed or not.
// All methods may be called concurrently.
type Budget struct {
	configured Watermarks
	limit      atomic.Int64 // see Limit
	expected   atomic.Int64 // see Expect
	hot        atomic.Int64
	grown      atomic.Int64 // sum of all increases; never decreases
	alarm      atomic.Int64 // the flusher is woken when b.grown reaches this value
	wake       chan struct{}
	full       chan struct{} // signaled when hot bytes are above the evict watermark
}

// NewBudget returns an empty budget, or the error of Watermarks.Validate.
func NewBudget(watermarks Watermarks) (*Budget, error) {
	if err := watermarks.Validate(); err != nil {
		return nil, err
	}
	b := &Budget{configured: watermarks, wake: make(chan struct{}, 1), full: make(chan struct{}, 1)}
	b.alarm.Store(watermarks.Flush)
	b.limit.Store(watermarks.Reject)
	return b, nil
}

// Watermarks returns the watermarks, lowered in proportion if there is a Limit.
func (b *Budget) Watermarks() Watermarks { return b.configured.within(b.limit.Load()) }

// within returns m, lowered in proportion so that Reject is at most limit.
func (m Watermarks) within(limit int64) Watermarks {
	if limit >= m.Reject {
		return m
	}
	share := float64(limit) / float64(m.Reject)
	return Watermarks{int64(share * float64(m.Flush)), int64(share * float64(m.Evict)), limit}
}

// targets returns the watermarks for flushing and evicting, lowered to leave space for the bytes
// announced by Expect.
func (b *Budget) targets() Watermarks {
	m := b.Watermarks()
	if evict := max(m.Reject-b.expected.Load(), m.Reject/8); evict < m.Evict {
		m.Flush, m.Evict = min(m.Flush, evict-evict/8), evict
	}
	return m
}

// minLimit keeps a Limit from making a node flush every append.
const minLimit = 64 << 10

// Limit makes the node flush and evict as if its reject watermark were at most bytes, for the sake
// of a replica with less memory. It does not affect Admit.
func (b *Budget) Limit(bytes int64) {
	bytes = min(max(bytes, minLimit), b.configured.Reject)
	if b.limit.Swap(bytes) > bytes {
		b.recheck()
	}
}

// Expect makes the node flush and evict to leave space for the given number of bytes, until done is
// called.
func (b *Budget) Expect(bytes int64) (done func()) {
	b.expected.Add(bytes)
	b.recheck()
	return func() { b.expected.Add(-bytes) }
}

func (b *Budget) recheck() {
	dirty.Wake(b.wake)
	b.checkFull()
}

// Hot returns the current number of hot bytes.
func (b *Budget) Hot() int64 { return b.hot.Load() }

// Add adjusts the number of hot bytes. It never blocks.
func (b *Budget) Add(delta int64) {
	b.hot.Add(delta)
	if delta <= 0 {
		return
	}
	if b.grown.Add(delta) >= b.alarm.Load() {
		dirty.Wake(b.wake)
	}
	b.checkFull()
}

func (b *Budget) checkFull() {
	if b.hot.Load() > b.targets().Evict {
		dirty.Wake(b.full)
	}
}

// Admit returns ErrOverBudget if n more hot bytes would exceed the reject watermark.
//
// Admit reserves nothing: bytes count only once they are passed to Add. Concurrent appends could
// therefore each pass the check, and exceed the watermark together. To prevent that, the caller
// should include in n the bytes that were admitted earlier and are not added yet.
func (b *Budget) Admit(n int64) error {
	if b.hot.Load()+n > b.configured.Reject {
		return ErrOverBudget
	}
	return nil
}

// Wake returns a channel that is signaled when the flusher should check the budget.
func (b *Budget) Wake() <-chan struct{} { return b.wake }

// alarmAt arranges to wake the flusher when b.grown reaches the given value. That counter sums all
// increases of the hot bytes, and never falls.
//
// The flusher must wake when either the hot bytes or the unflushed bytes reach their watermark.
// Neither rises faster than b.grown, so an alarm on b.grown is never late. An alarm on the hot
// bytes could be late. For example, if evictions free as much as appends add, the hot bytes stay
// level while the unflushed bytes rise.
func (b *Budget) alarmAt(at int64) {
	b.alarm.Store(at)
	if b.grown.Load() >= at {
		dirty.Wake(b.wake)
	}
}
