package forward

import (
	"context"
	"errors"
	"slices"
	"time"

	"ursula/core/base/ask"
)

// leaderOrFollower returns the result of fromLeader, unless that is late and a follower answers
// first. Only the link between this node and the leader may hang, and then no election ends the
// wait. A follower gets a read index before it answers, so its answer is as current as the
// leader's.
//
// The leader is always asked, and its failure is final: followers never make a query take longer.
func leaderOrFollower[T any](
	ctx context.Context, r *Remote,
	fromLeader func(context.Context) (T, error), fromFollower func(ctx context.Context, node string) (T, error),
) (T, error) {
	patience := ask.HedgeDelay
	if until := r.lateUntil.Load(); until != nil && time.Now().Before(*until) {
		patience = 0 // or a long response would wait before each piece
	}
	const leader, followers = 0, 1
	var results [2]queryResult[T]
	winner := ask.First(ctx, patience, len(results), func(ctx context.Context, source int) (answered bool) {
		if source == leader {
			results[leader].value, results[leader].err = fromLeader(ctx)
			return true
		}
		results[followers], answered = askFollowers(ctx, r, fromFollower)
		return answered
	})
	if winner == followers && patience > 0 {
		r.lateUntil.Store(new(time.Now().Add(ask.SkipFor)))
	}
	return results[winner].value, results[winner].err
}

type queryResult[T any] struct {
	value T
	err   error
}

// askFollowers asks the group's followers in turn until one gives a definite answer.
func askFollowers[T any](ctx context.Context, r *Remote, query func(ctx context.Context, node string) (T, error)) (_ queryResult[T], answered bool) {
	leader, err := r.lastLeader(ctx)
	if err != nil {
		return queryResult[T]{}, false
	}
	nodes := slices.DeleteFunc(slices.Clone(r.replicas(r.id)), func(node string) bool { return node == leader })
	results := make([]queryResult[T], len(nodes))
	i := ask.First(ctx, ask.HedgeDelay, len(nodes), func(ctx context.Context, i int) bool {
		results[i].value, results[i].err = query(ctx, nodes[i])
		return definite(results[i].err)
	})
	if i == ask.Nobody {
		return queryResult[T]{}, false
	}
	return results[i], true
}

// definite reports whether a query has succeeded or was refused by the group's state, rather than
// failed at a node.
func definite(err error) bool { return statusOf(err) == 0 && !errors.Is(err, errWire) }
