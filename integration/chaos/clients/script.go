package clients

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"

	"ursula/integration/lib/wire"
)

// script is a client that is the only writer of its resources. It repeats each request until the
// answer is definite, so it always knows their state, and checks the answers itself.
type script struct {
	baseClient
	plan   func(ctx context.Context) // queues the next requests
	finish func()                    // queues the last ones

	queue    []task
	repeated bool // the first request of the queue was sent before, without a definite answer
	finished bool
}

// task is a request that is safe to repeat.
type task struct {
	what   string
	send   request
	accept check
}

// check examines a definite answer. It may queue more requests.
type check func(reply wire.Reply) error

var errAnswer = errors.New("wrong answer")

// then queues a request.
func (s *script) then(method, target string, body []byte, accept check, fields ...wire.Field) {
	s.queue = append(s.queue, task{method + " " + target, func(ctx context.Context, node *wire.Client) (wire.Reply, error) {
		return node.Do(ctx, method, target, body, fields...)
	}, accept})
}

// expect returns a check that accepts one status and counts a kind of operation, unless that is
// empty. If the request was repeated, it also accepts the statuses that say that it had taken
// effect before.
func (s *script) expect(kind string, status int, ifRepeated ...int) check {
	return func(reply wire.Reply) error {
		if reply.Status != status && (!s.repeated || !slices.Contains(ifRepeated, reply.Status)) {
			return fmt.Errorf("%w: want status %d", errAnswer, status)
		}
		if kind != "" {
			s.world.notes.count(kind)
		}
		return nil
	}
}

func (s *script) unfinished() bool { return len(s.queue) > 0 || !s.finished }

// step sends queued requests until one has no definite answer.
func (s *script) step(ctx context.Context) {
	switch {
	case len(s.queue) > 0:
	case s.world.ending.Load():
		s.finished = true
		s.finish()
	default:
		s.plan(ctx)
	}
	s.run(ctx)
	s.pause(ctx, 2*think)
}

func (s *script) run(ctx context.Context) {
	for len(s.queue) > 0 {
		next, node := s.queue[0], s.anyNode()
		reply, err := s.call(ctx, node, next.what, next.send)
		if !definite(reply, err) {
			s.repeated = true
			s.pause(ctx, backoff)
			return
		}
		if err := next.accept(reply); err != nil {
			s.world.notes.violation("%s at node %d: %v: got %v", next.what, node, err, reply)
		}
		s.queue, s.repeated = s.queue[1:], false
	}
}

// reread repeats the last requests of a script that has finished, at one node.
func (s *script) reread(ctx context.Context, node int) error {
	s.only = node
	for s.finish(); len(s.queue) > 0; s.run(ctx) {
		if ctx.Err() != nil {
			return fmt.Errorf("%w: node %d about %s", errUnanswered, node, s.queue[0].what)
		}
	}
	return nil
}

func definite(reply wire.Reply, err error) bool {
	return err == nil && !reply.Unsure() && !reply.Stale() && reply.Status != http.StatusRequestTimeout
}

// decode parses the body of a successful reply.
func decode(reply wire.Reply, into any) error {
	if !reply.OK() {
		return errAnswer
	}
	return json.Unmarshal(reply.Body, into)
}

func encode(document any) []byte {
	text, _ := json.Marshal(document) // the clients' documents have no types that fail
	return text
}

func asJSON() wire.Field { return wire.Type("application/json") }
