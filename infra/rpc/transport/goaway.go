package transport

import (
	"errors"
	"time"

	"ursula/core/base/backoff"
	"ursula/infra/rpc/transport/wire"
)

const (
	// goAwayID is the id of the answer that asks a peer to send no more calls. No call has it.
	goAwayID = 0
	// goAwayTimeout limits the wait for peers that have long calls in progress, are silent, or
	// ignore the request.
	goAwayTimeout = 250 * time.Millisecond
	goAwayPoll    = 2 * time.Millisecond
)

var errGoneAway = errors.New("the peer is stopping")

// Shutdown is Close, but first lets peers and edges end their connections for calls. A call that
// crossed the end of its connection would fail with ErrLost, and its sender could not repeat it
// elsewhere.
func (t *Transport) Shutdown() error { return t.close(t.dismissCallers) }

func (t *Transport) dismissCallers() {
	var callers []*Conn
	for k, in := range t.inbound.all() {
		if c, ok := in.carrier.(*Conn); ok && k.class == ClassCall {
			// On failure, the timeout applies.
			_ = c.Send(wire.Header{Kind: wire.Call, ID: goAwayID}.Answer(wire.Busy), Urgent, nil, nil)
			callers = append(callers, c)
		}
	}
	timeout := time.NewTimer(goAwayTimeout)
	defer timeout.Stop()
	for _, c := range callers {
		select {
		case <-c.ctx.Done():
		case <-timeout.C:
			return
		}
	}
}

// goAway refuses new requests, and ends the connection once those in progress have their answers.
func (c *Conn) goAway() {
	if !c.pending.refuse(errGoneAway) {
		return
	}
	go func() {
		for !c.pending.empty() && backoff.Sleep(c.ctx, goAwayPoll) == nil {
		}
		c.fail(errGoneAway)
	}()
}
