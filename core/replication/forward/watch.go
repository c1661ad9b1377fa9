package forward

import (
	"context"
	"time"
)

// watch notices calls that take long. It does not set its timer for each call: when the timer
// fires, it looks at the call that is under way. The mutex of the batches guards it.
type watch struct {
	now   *batch    // under way; nil if none is
	began time.Time // when now began
	slow  bool      // now takes long
	since time.Time // when the first of the calls in a row without a response began; zero after a response, and while no call is under way
	timer *time.Timer
	set   bool // the timer runs

	over context.Context // of calls, until one times out
	end  context.CancelFunc
}

const (
	// callTimeout bounds a call. A leader that waits that long has lost its lease.
	callTimeout = 2 * time.Second
	// hedge is after how long a response is late, and other nodes are asked too.
	hedge = 20 * time.Millisecond
)

// watched notes that a call begins, and returns its context.
func (b *batches) watched(c *batch) context.Context {
	b.now, b.began = c, time.Now()
	if b.since.IsZero() {
		b.since = b.began
	}
	if !b.set {
		b.rest(hedge)
	}
	return b.over
}

func (b *batches) rest(d time.Duration) {
	b.set = true
	if b.timer == nil {
		b.timer = time.AfterFunc(d, b.look)
		return
	}
	b.timer.Reset(d)
}

func (b *batches) stop() {
	b.timer.Stop()
	b.set, b.slow = false, false
}

// look wakes the readers of a call that takes long, and of the next one, and cancels the call
// when it times out.
func (b *batches) look() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.set = false
	if b.now == nil {
		return
	}
	switch took := time.Since(b.began); {
	case took < hedge:
		b.rest(hedge - took)
	case took < callTimeout:
		b.shun()
		b.slow = true
		b.now.delay()
		if b.next != nil {
			b.next.delay()
		}
		b.rest(callTimeout - took)
	default:
		b.end()
		b.over, b.end = context.WithCancel(context.Background())
		b.rest(hedge)
	}
}

// delay notes that a call is late.
func (c *batch) delay() {
	if !c.late {
		c.late = true
		close(c.soon)
	}
}
