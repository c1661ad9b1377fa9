package crash

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"testing"
	"time"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/rebuild"
	"ursula/integration/lib/s3proxy"
	"ursula/integration/lib/s3server"
	"ursula/integration/lib/testtier"
	"ursula/integration/lib/wire"
)

const (
	// restoreStep is how long the first restore runs before it is killed.
	restoreStep = 80 * time.Millisecond
	// underWay is how many objects four groups may be about to put or to delete at any moment.
	underWay = 8
)

// s3Kills is how often a server with S3 is killed.
func s3Kills() int { return testtier.Scale(8, 20) }

// TestKillUnderLoadWithS3 has kills hit uploads, roots and deletions in a bucket, too, while
// answers get lost. In the end the server loses its disk. The bucket is whole, and gives everything
// back.
func TestKillUnderLoadWithS3(t *testing.T) {
	testtier.In(t, testtier.Load)
	harness.Parallel(t)
	s3 := s3server.Start(t)
	proxy := s3proxy.Start(t, s3)
	proxy.Set(s3proxy.Rule{Op: s3proxy.Put, Key: "/g0", Fault: oneIn(testtier.Random(t), 4, s3proxy.LoseAnswer())})
	store := s3.NewStore(t, proxy.URL)
	args := append(smallFlags(), "--cold-interval", "200ms", "--cold-grace", "1ms")
	server := harness.Start(t, harness.Config{Engine: "raft-wal", Args: store.Serve(args...), Env: store.Env})
	workload := killUnderLoad(t, server, s3Kills())
	requireCold(t, store.Dir)
	// Answers are still lost. Each pauses the checkpoints of all groups, and no group may starve
	// for that.
	rebuild.AwaitCheckpoints(t, wire.New(server.URL()), store)
	awaitDeletions(t, store)
	server.Kill()
	if n := rebuild.Verify(t, store); n > underWay {
		t.Errorf("the store has %d objects that nothing needs", n)
	}
	interruptRestores(t, store)
	restored := rebuild.Start(t, store, harness.Config{Engine: "raft-wal", Args: args})
	requireKept(t, workload, restored)
}

// awaitDeletions waits until the running server has deleted its backlog of unneeded objects. A
// checkpoint does not imply that: deletions are a job of their own, which lags on a busy machine.
func awaitDeletions(t *testing.T, store s3server.Store) {
	t.Helper()
	harness.Await(t, func(ctx context.Context) error {
		n, err := rebuild.TryVerify(ctx, store)
		if n > underWay {
			return fmt.Errorf("the store has %d objects that nothing needs", n)
		}
		return err
	})
}

// oneIn applies a fault to random requests. With a fixed period it could hit the same step of the
// same group's checkpoint forever.
func oneIn(random *rand.Rand, n int, fault s3proxy.Fault) s3proxy.Fault {
	return func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		if random.IntN(n) == 0 {
			fault(w, r, store)
			return
		}
		store.ServeHTTP(w, r)
	}
}

// interruptRestores kills restores until one is done in the time that it has: while they take
// the store over, read it, and write their directories. The store must stay whole.
func interruptRestores(t *testing.T, store s3server.Store) {
	t.Helper()
	life := restoreStep
	for rebuild.Interrupt(t, store, life) && !t.Failed() {
		life += testtier.Scale(life/2, restoreStep)
	}
	t.Logf("restores were killed within %v", life)
}
