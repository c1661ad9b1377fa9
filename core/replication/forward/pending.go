package forward

import (
	"context"
	"fmt"

	"ursula/core/replication/group"
)

// pending is a request in a batch.
type pending struct {
	*batch
	place int
}

// errOver means that nobody needs the response any more.
var errOver = fmt.Errorf("%w: another node leads", group.ErrNoLeader)

// wait returns the response. It looks at over and ctx only when the response is late, because
// selecting on them costs more than the rest of the call.
func (p pending) wait(ctx context.Context, over <-chan struct{}) (a response, err error) {
	<-p.soon
	select {
	case <-p.done:
		return p.read(), nil
	default:
	}
	select {
	case <-p.done:
		return p.read(), nil
	case <-over:
		return a, errOver
	case <-ctx.Done():
		return a, fmt.Errorf("%w: %w", group.ErrNoLeader, context.Cause(ctx))
	}
}

// promptly is wait, but gives up when the response is late.
func (p pending) promptly() (a response, there bool) {
	<-p.soon
	select {
	case <-p.done:
		return p.read(), true
	default:
		return a, false
	}
}

// read returns the response once the call is done. A missing response counts as a refusal:
// a request changes nothing and can be sent again.
func (p pending) read() response {
	if p.answer == nil {
		return response{}
	}
	return decodeResponse(p.answer[p.place*responseBytes:])
}
