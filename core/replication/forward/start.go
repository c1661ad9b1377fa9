package forward

import (
	"errors"

	"ursula/core/base/rpc"
	"ursula/core/replication/group"
	"ursula/core/stream"
)

// NeedsRetry reports whether the outcome of a proposal is not final, so that the caller must pass
// its command to Propose, and count the proposal among its Attempts.
func NeedsRetry(p *group.Proposal) bool {
	return p.Err != nil && (errors.Is(p.Err, ErrWaits) || mayRepeat(p.Command, p.Err))
}

// Start forwards up to MaxProposals commands to the leader as one call, for which no goroutine
// waits. It returns the queue that holds the call, which the caller must flush to send it. The
// leader treats the commands as Node.BeginHere does. Start makes only one attempt: see NeedsRetry.
//
// If Start returns an error, nothing was sent, and reply is not called.
func (e *Engine) Start(proposals []*group.Proposal, reply group.Reply) (rpc.Outbox, error) {
	leader, _ := e.leader()
	if leader == e.self {
		return nil, group.ErrNoLeader
	}
	call := &startedCall{sender: &e.sender, leader: leader, proposals: proposals, reply: reply}
	return call.start(e.Local.LeaderReplaced(leader))
}

// Start is like Engine.Start. It does not look the leader up.
func (r *Remote) Start(proposals []*group.Proposal, reply group.Reply) (rpc.Outbox, error) {
	leader := r.Known()
	if leader == "" {
		return nil, group.ErrNoLeader
	}
	call := &startedCall{sender: &r.sender, remote: r, leader: leader, proposals: proposals, reply: reply}
	return call.start(nil)
}

// startedCall is a call of rpc.ProposeAll that has no answer yet.
type startedCall struct {
	sender    *sender
	remote    *Remote // nil if this node has a replica
	leader    string
	proposals []*group.Proposal
	reply     group.Reply
	spans     spans
}

// start queues the call. The channel "replaced" has the same effect as in sender.send, for all
// commands together.
func (c *startedCall) start(replaced <-chan struct{}) (rpc.Outbox, error) {
	s := c.sender
	calls, ok := s.calls.(rpc.Starter)
	if !ok {
		return nil, ErrWaits
	}
	size, until := 0, rpc.Until{Cancel: replaced, Retryable: true}
	for _, p := range c.proposals {
		size += len(p.Command.Data) + commandOverhead
		until.Retryable = until.Retryable && p.Command.Resendable()
	}
	payload := s.buffers.Get(size)
	for _, p := range c.proposals {
		span := s.span(p.Context, c.leader, rpc.Propose)
		c.spans.add(p, span)
		payload = appendPart(payload, func(dst []byte) []byte { return stream.AppendCommand(s.appendHead(dst, span), p.Command) })
	}
	outbox, err := calls.Start(until, c.leader, rpc.ProposeAll, payload, c)
	s.buffers.Put(payload)
	if err != nil {
		c.spans.end()
	}
	return outbox, err
}

// Receive implements rpc.Receiver.
func (c *startedCall) Receive(answer []byte, err error) {
	var outcomes [][]byte
	if err == nil {
		outcomes, err = cutParts(answer)
	}
	if len(outcomes) != 0 && len(outcomes) != len(c.proposals) {
		err = errWire
	}
	for i, p := range c.proposals {
		switch {
		case err != nil:
			p.Err = callError(err)
		case len(outcomes) == 0 || len(outcomes[i]) == 0:
			p.Err = ErrWaits
			continue
		default:
			p.Result, p.Err = decodeOutcome(c.leader, outcomes[i])
		}
		c.record(p)
	}
	c.spans.end()
	c.reply.Done()
	c.reply.Send()
}

// record updates the statistics and the cached leader with an outcome.
func (c *startedCall) record(p *group.Proposal) {
	c.sender.counts.sent(p.Err)
	switch {
	case p.Err == nil:
	case c.remote != nil:
		c.remote.failed(c.leader, p.Err)
	case NeedsRetry(p):
		c.sender.counts.Repeated.Add(1)
	}
}
