package group

import "ursula/core/stream"

// Reply takes the outcome of a proposal whose proposer does not wait. The batcher calls each
// method once, on the goroutine that answers all proposals of an entry: they must not wait.
type Reply interface {
	// Outcome takes the result, or an error as Propose returns it.
	Outcome(r stream.Result, err error)
	// Send is called when every proposal of the entry has its outcome, so that the answers
	// can be sent together.
	Send()
}

// Begin queues a command and returns; reply gets the outcome. An error means that nothing
// happened, and reply is not called. Such a proposal needs no goroutine of its own.
func (b *Batcher) Begin(c *stream.Command, reply Reply) error {
	first, err := b.enqueue(&proposal{command: c, reply: reply})
	if err != nil {
		return err
	}
	if first {
		go b.run()
	}
	return nil
}

// answer delivers the outcomes of a batch.
func (b *Batcher) answer(batch []*proposal) {
	for _, p := range batch {
		if p.reply == nil {
			p.done <- struct{}{}
			continue
		}
		p.reply.Outcome(p.result, p.err)
		b.replies = append(b.replies, p.reply)
	}
	for _, r := range b.replies {
		r.Send()
	}
	clear(b.replies)
	b.replies = b.replies[:0]
}
