package replica_test

import (
	"fmt"
	"testing"

	"ursula/core/node/replica"
	"ursula/core/replication/group"
)

func TestThroughRepeatsOnlyWhatWasNotExecuted(t *testing.T) {
	for first, want := range map[error]int{
		group.ErrShutdown: 2,
		fmt.Errorf("%w: %w", group.ErrUnknownOutcome, group.ErrShutdown): 1,
	} {
		s, calls := replica.NewSet(replica.Options{}), 0
		s.Add(s.NewGroup(0))
		_, err := replica.Through(s, 0, func(g *replica.Group) (struct{}, error) {
			if calls++; calls > 1 {
				return struct{}{}, nil
			}
			s.Remove(g)
			s.Add(s.NewGroup(0))
			return struct{}{}, first
		})
		if calls != want || (err == nil) != (want == 2) {
			t.Errorf("after %q: %d calls, %v", first, calls, err)
		}
	}
}
