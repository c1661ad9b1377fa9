package forward_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/base/backoff"
	"ursula/core/replication/group"
	"ursula/core/stream"
)

// A command that has waited for an election gets its result, however late the election ends.
func TestTheElectionTimeoutDoesNotLimitTheCommit(t *testing.T) {
	const commit = 100 * time.Millisecond
	for _, winner := range []string{"a", "b"} {
		for election := time.Millisecond; election < 5*time.Second; election += commit / 2 {
			synctest.Test(t, func(t *testing.T) {
				e, here, there, _ := pair()
				candidate := map[string]*fakeLocal{"a": here, "b": there}[winner]
				candidate.elect("", false)
				_, elected := candidate.Leader()
				time.AfterFunc(election, func() { candidate.elect(winner, true) })
				proposals := 0
				candidate.propose = func(ctx context.Context, _ *stream.Command) (stream.Result, error) {
					select {
					case <-elected:
					case <-ctx.Done():
						return stream.Result{}, group.ErrNoLeader
					}
					proposals++
					if err := backoff.Sleep(ctx, commit); err != nil {
						return stream.Result{}, fmt.Errorf("%w: %w", group.ErrUnknownOutcome, err)
					}
					return stream.Result{}, nil
				}
				if _, err := e.Propose(t.Context(), addition("x")); err != nil || proposals != 1 {
					t.Errorf("%s wins after %v: %d proposals, %v", winner, election, proposals, err)
				}
			})
		}
	}
}
