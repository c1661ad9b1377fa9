package crash

import (
	"fmt"
	"testing"
	"time"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
	"ursula/integration/lib/wire"
)

// firstStart is how long a server that begins with no directory takes until it serves, when
// nothing else delays it.
func firstStart(t *testing.T) time.Duration {
	shortest := time.Hour
	for range 5 {
		began := time.Now()
		server := harness.Start(t, harness.Config{Engine: "raft-wal"})
		shortest = min(shortest, time.Since(began))
		server.Kill()
	}
	return shortest
}

// TestKillDuringTheFirstStart kills servers that begin with no directory, some of them
// again while they start for the second time. The last start gets ready and serves.
func TestKillDuringTheFirstStart(t *testing.T) {
	harness.Parallel(t)
	random := testtier.Random(t)
	latest, early := 2*firstStart(t), 0 // while it makes its directory, its journal and its groups
	starts, try := testtier.Scale(24, 120), 0
	for ; try < starts || early < starts/4 && try < 4*starts; try++ {
		if try >= starts { // the machine was busier when the start was timed
			latest = latest * 9 / 10
		}
		t.Run(fmt.Sprint(try), func(t *testing.T) {
			after := time.Duration(random.Int64N(int64(latest)))
			server := harness.Launch(t, harness.Config{Engine: "raft-wal"})
			timer := time.AfterFunc(after, server.Kill) // the fault that is injected is a moment
			defer timer.Stop()
			<-server.Exited()
			if server.LastOutput() == "" {
				early++
			}
			restart(server, random)
			reply, err := wire.New(server.URL()).Create(t.Context(), "first", nil)
			if err != nil || !reply.OK() {
				t.Errorf("killed after %v: create: %v, %v", after, reply, err)
			}
		})
	}
	if t.Logf("%d of %d starts were killed before they had served, all within %v", early, try, latest); early < starts/4 {
		t.Error("too few to prove anything")
	}
}
