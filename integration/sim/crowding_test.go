package sim

import (
	"context"
	"fmt"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"ursula/cmd/ursula/config"
)

// TestWritersAtAFollowerTakeTurns has more writers than a leader takes calls from one node. With
// net/http, each append is a call.
func TestWritersAtAFollowerTakeTurns(t *testing.T) {
	p := scenePlan(3)
	p.Config.Groups, p.Config.HTTPFront, p.SyncLatency = 1, config.HTTPStandard, 100*time.Millisecond
	play(t, p, func(s *scene) {
		s.write(1)
		follower, end := s.others(s.leader())[0], time.Now().Add(4*time.Second)
		var writers errgroup.Group
		for range 700 {
			time.Sleep(100 * time.Microsecond)
			writers.Go(func() error {
				for client := follower.Wire(); time.Now().Before(end); {
					began := time.Now()
					reply, err := client.Append(context.Background(), s.writers[0].stream, []byte("x"))
					if err != nil || !reply.OK() || time.Since(began) > 2*time.Second {
						return fmt.Errorf("an append takes %v: %v (%v)", time.Since(began), reply, err)
					}
				}
				return nil
			})
		}
		s.must(writers.Wait())
		s.must(s.probe("/readyz", 200, "ready", follower))
	})
}
