package forward

import (
	"context"
	"fmt"

	"ursula/core/replication/group"
)

// Verify returns nil once need of the other voters have confirmed, after the call, that they know of
// no later term of the group than term, in which this node leads. It asks only as many as it needs,
// and passes over nodes that were silent lately. When one of these refuses or is late, it asks all.
func (r *ReadIndex) Verify(ctx context.Context, id uint32, term uint64, others []string, need int) error {
	var places [4]pending
	asked := places[:0]
	for i := 0; i < len(others) && len(asked) < need; i++ {
		if to := r.of(votesOf(others, i)); !to.avoided() {
			asked = append(asked, to.ask(id))
		}
	}
	agreed := 0
	for _, t := range asked {
		if a, there := t.promptly(); there && t.confirms(a, term) {
			agreed++
		}
	}
	if agreed >= need {
		return nil
	}
	return r.verifyAll(ctx, id, term, others, need)
}

// votesOf returns the queue for a leader's request to another voter. Among three voters a node
// responds to followers at once, so leaders' requests can share their calls. Among more, the response
// to a follower may wait for leaders' requests: in one queue, nodes could wait for each other in a
// circle.
func votesOf(others []string, turn int) queue {
	return queue{peer: others[turn], vote: len(others) > 2}
}

// verifyAll asks all of them.
func (r *ReadIndex) verifyAll(ctx context.Context, id uint32, term uint64, others []string, need int) error {
	agreed := make(chan bool, len(others))
	for i := range others {
		t := r.ask(votesOf(others, i), id)
		go func() {
			a, err := t.wait(ctx, nil)
			agreed <- err == nil && t.confirms(a, term)
		}()
	}
	for range others {
		if <-agreed {
			need--
		}
		if need <= 0 {
			return nil
		}
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return fmt.Errorf("%w: %d more of %d nodes had to agree", group.ErrNoLeader, need, len(others))
}

// confirms reports whether a response confirms term. When the call began in a later term, this node
// does not lead in term any more.
func (p pending) confirms(a response, term uint64) bool { return a.agrees && p.terms[p.place] == term }
