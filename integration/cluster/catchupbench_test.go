package cluster

import (
	"context"
	"math/rand/v2"
	"testing"
	"time"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/wire"
)

// BenchmarkCatchUp pauses a follower until its connections end, and lets it miss one writer's
// appends. It then resumes the follower and kills the other one, so that the next append waits for
// the whole backlog. The goal is the time of the writes plus a second.
func BenchmarkCatchUp(b *testing.B) {
	for _, backlog := range []struct {
		name        string
		count, size int
	}{{"5000x50B", 5000, 50}, {"120x600kB", 120, 600_000}} {
		b.Run(backlog.name, func(b *testing.B) {
			c, ok := Start(b, Config{Args: []string{"--groups", "1"}}), succeeds(b)
			var leader *Node
			harness.Await(b, func(ctx context.Context) (err error) {
				leader, err = c.Leader(ctx)
				return err
			})
			paused, other, client := c.Node(leader.ID%3+1), c.Node((leader.ID+1)%3+1), wire.NewPatient(leader.URL())
			data := make([]byte, backlog.size)
			_, _ = rand.NewChaCha8([32]byte{}).Read(data)
			ok(client.Create(b.Context(), "backlog", nil))
			var writing, catchingUp time.Duration
			seq := 0
			for b.Loop() {
				paused.Pause()
				time.Sleep(4 * time.Second)
				began := time.Now()
				for range backlog.count {
					ok(client.Append(b.Context(), "backlog", data, wire.Producer("writer", 0, seq)...))
					seq++
				}
				written := time.Now()
				paused.Resume()
				other.Kill()
				ok(client.Append(b.Context(), "backlog", data[:1]))
				writing, catchingUp = writing+written.Sub(began), catchingUp+time.Since(written)
				other.Relaunch()
				c.AwaitReady()
			}
			b.ReportMetric(writing.Seconds()/float64(b.N), "s-writing")
			b.ReportMetric(catchingUp.Seconds()/float64(b.N), "s-catching-up")
			b.ReportMetric(writing.Seconds()/float64(b.N)+1, "s-goal")
		})
	}
}
