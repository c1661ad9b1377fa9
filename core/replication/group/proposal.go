package group

import (
	"context"

	"ursula/core/stream"
)

// Proposal is a command for which no goroutine waits (see Batcher.Begin), and later its outcome.
type Proposal struct {
	Context context.Context // has the request's trace; its cancellation is ignored
	Command *stream.Command

	// Result and Err are what Engine.Propose would return. They are set before Reply.Done is
	// called.
	Result stream.Result
	Err    error

	traced *traced // nil unless the request is traced
	reply  Reply   // set only on the last of the proposals that were queued together
}

// Reply is notified when proposals have their outcomes. Each method is called once, on the
// goroutine that answers all proposals of an entry, so the methods must not block.
type Reply interface {
	// Done reports that the outcomes are set.
	Done()
	// Send is called after Done of all replies of the entry, so that their answers can be sent
	// together.
	Send()
}

// answer delivers the outcomes of a batch.
func answer(batch []*Proposal) {
	for _, p := range batch {
		if _, waits := p.reply.(*waiter); !waits {
			// A waiter ends its own span, because it may give up earlier.
			p.traced.end(p.Err)
		}
		if p.reply != nil {
			p.reply.Done()
		}
	}
	for _, p := range batch {
		if p.reply != nil {
			p.reply.Send()
		}
	}
}

// waiter is the proposal of a goroutine in Batcher.Propose, and its Reply.
type waiter struct {
	Proposal
	done chan struct{} // receives one value when the outcome is set
}

// Done implements Reply.
func (w *waiter) Done() { w.done <- struct{}{} }

// Send implements Reply.
func (*waiter) Send() {}

// wait blocks until the proposal has an outcome or ctx ends, and reports whether it has an outcome.
// If both have happened, it returns true.
func (w *waiter) wait(ctx context.Context) bool {
	select {
	case <-w.done:
		return true
	case <-ctx.Done():
	}
	select {
	case <-w.done:
		return true
	default:
		return false
	}
}
