package cold

import (
	"errors"
	"fmt"
	"sync/atomic"

	"ursula/core/base/dirty"
)

// ErrOverBudget says that the node holds as many stream bytes in memory as it
// may. The append can be tried again once some are flushed.
var ErrOverBudget = errors.New("hot byte budget is exhausted")

// Watermarks are the levels of hot bytes at which something happens.
type Watermarks struct {
	Flush  int64 // unflushed bytes beyond it are moved to the object store
	Evict  int64 // flushed bytes beyond it leave memory
	Reject int64 // appends beyond it are refused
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
	watermarks Watermarks
	hot        atomic.Int64
	grown      atomic.Int64 // sum of all increases; never decreases
	alarm      atomic.Int64 // value of grown at which the flusher wants to know
	wake       chan struct{}
	full       chan struct{} // hot bytes are above the evict watermark
}

// NewBudget returns an empty budget, or the error of Watermarks.Validate.
func NewBudget(watermarks Watermarks) (*Budget, error) {
	if err := watermarks.Validate(); err != nil {
		return nil, err
	}
	b := &Budget{watermarks: watermarks, wake: make(chan struct{}, 1), full: make(chan struct{}, 1)}
	b.alarm.Store(watermarks.Flush)
	return b, nil
}

// Watermarks returns the watermarks.
func (b *Budget) Watermarks() Watermarks { return b.watermarks }

// Hot returns the bytes held now.
func (b *Budget) Hot() int64 { return b.hot.Load() }

// Add counts a change of the bytes held. It never waits.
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
	if b.hot.Load() > b.watermarks.Evict {
		dirty.Wake(b.full)
	}
}

// Admit returns ErrOverBudget if n more bytes would pass the reject watermark. It
// reserves nothing: the caller bounds what is under way between Admit and Add.
func (b *Budget) Admit(n int64) error {
	if b.hot.Load()+n > b.watermarks.Reject {
		return ErrOverBudget
	}
	return nil
}

// Wake delivers a value when the flusher should look at the budget.
func (b *Budget) Wake() <-chan struct{} { return b.wake }

// alarmAt asks for a wake-up once grown reaches at. Growth is counted, not the
// level: it bounds how much both the hot and the unflushed bytes can have
// risen, whatever was evicted or deleted meanwhile.
func (b *Budget) alarmAt(at int64) {
	b.alarm.Store(at)
	if b.grown.Load() >= at {
		dirty.Wake(b.wake)
	}
}
