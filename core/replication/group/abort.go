package group

import (
	"fmt"
	"time"

	"ursula/core/base/invariants"
)

// stallSeconds is how long proposals wait while the log takes no entry.
const stallSeconds = 10

// Abort answers all waiting proposals now. Those in the queue are not executed, and get the given
// error. Those in flight get ErrUnknownOutcome. Abort does not block.
func (b *Batcher) Abort(cause error) {
	b.mu.Lock()
	inFlight, queued := b.inFlight, b.queue
	b.inFlight, b.queue, b.bytes, b.due = nil, nil, 0, false
	b.mu.Unlock()
	fail(inFlight, fmt.Errorf("%w: %v", ErrUnknownOutcome, cause))
	fail(queued, cause)
}

func fail(batch []*Proposal, err error) {
	for _, p := range batch {
		p.Err = err
	}
	answer(batch)
}

func (b *Batcher) swapInFlight(batch []*Proposal) (before []*Proposal) {
	b.mu.Lock()
	defer b.mu.Unlock()
	before, b.inFlight = b.inFlight, batch
	return before
}

// checkStall runs once a second while the batcher is busy, which is cheaper than a timer for each
// entry. It aborts the proposals whenever the log has made no progress for stallSeconds. It counts
// calls, not elapsed time, so that a process pause is not mistaken for a stall.
func (b *Batcher) checkStall() {
	b.mu.Lock()
	b.watching = b.busy
	if b.watching {
		b.stalled++
		time.AfterFunc(time.Second, b.checkStall)
	}
	overdue := b.stalled > stallSeconds
	b.mu.Unlock()
	if overdue {
		invariants.Mark("group: proposals give up on a stalled log")
		b.Abort(fmt.Errorf("%w: the log has made no progress for %d s", ErrUnknownOutcome, stallSeconds))
	}
}
