package forward

import (
	"context"
	"errors"
	"fmt"

	"ursula/core/base/buffer"
	"ursula/core/base/trace"
	"ursula/core/replication/group"
	"ursula/core/stream"
)

// sender sends the commands of a group to other nodes.
type sender struct {
	id      uint32
	calls   Caller
	counts  counts
	buffers buffer.Pool  // for encoded commands
	tracer  trace.Tracer // nil: nothing is traced
	left    func() bool  // nil, or as Leave says
}

// Leave has requests that wait end with group.ErrShutdown once left reports true: requests for the group go another way
// then. Call it before the first request.
func (s *sender) Leave(left func() bool) { s.left = left }

// stay returns nil while requests for the group go this way.
func (s *sender) stay() error {
	if s.left != nil && s.left() {
		return errLeft
	}
	return nil
}

var errLeft = fmt.Errorf("%w here", group.ErrShutdown)

// send has the leader carry out a command. When succeeded is closed, another node leads: the
// leader is left then if the command can be sent again.
func (s *sender) send(
	ctx context.Context, leader string, succeeded <-chan struct{}, m Method, c *stream.Command,
) (stream.Result, error) {
	head, call := s.traced(ctx, leader, m)
	r, err := s.sendWith(ctx, leader, Until{Over: succeeded, Again: recognised(c)}, m, head, c)
	end(call, err)
	if m == MethodPropose {
		s.counts.sent(err)
	}
	return r, err
}

func (s *sender) sendWith(
	ctx context.Context, leader string, until Until, m Method, head []byte, c *stream.Command,
) (stream.Result, error) {
	encoded := stream.AppendCommand(s.buffers.Get(len(c.Data)+commandOverhead), c)
	answer, err := s.calls.CallUntil(ctx, until, leader, m, head, encoded)
	s.buffers.Put(encoded)
	if err != nil {
		return stream.Result{}, lost(err)
	}
	return decodeOutcome(leader, answer)
}

// commandOverhead is what most commands take beside their data, in bytes.
const commandOverhead = 512

// lost says what a call means that has no answer.
func lost(err error) error {
	if errors.Is(err, ErrUnreachable) {
		return fmt.Errorf("%w: %w", group.ErrNoLeader, err)
	}
	return fmt.Errorf("%w: %w", group.ErrUnknownOutcome, err)
}
