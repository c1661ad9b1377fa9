package crash

import (
	"context"
	"io/fs"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"ursula/integration/chaos/clients"
	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
	"ursula/integration/lib/wire"
)

const (
	longestLife  = 700 * time.Millisecond // longest run of a server under load
	longestStart = 40 * time.Millisecond  // longest delay of a kill that hits the recovery
	recoveryKill = 4                      // one life in so many dies while it recovers
)

// TestKillUnderLoad kills the server at random moments, some of them
// during its recovery, and reads everything back after each.
func TestKillUnderLoad(t *testing.T) {
	harness.Parallel(t)
	server := harness.Start(t, harness.Config{Engine: "raft-wal", Args: smallFlags()})
	cold := filepath.Join(server.Dir(), "cold")
	killAndChange(t, server, testtier.Scale(15, 50), func(*rand.Rand) {}, func() bool {
		objects, _ := countCold(cold) // requireCold reports the error
		return objects > 0
	})
	requireCold(t, cold)
}

// killUnderLoad kills a server so often, and checks the history of its clients.
func killUnderLoad(t *testing.T, server *harness.Server, kills int) *clients.Workload {
	t.Helper()
	return killAndChange(t, server, kills, func(*rand.Rand) {})
}

// killAndChange is killUnderLoad with something that changes while the server is dead. It goes on
// for more kills until each of the goals is reached.
func killAndChange(t *testing.T, server *harness.Server, kills int, change func(*rand.Rand), goals ...func() bool) *clients.Workload {
	t.Helper()
	seed := testtier.Seed(t)
	random := rand.New(rand.NewPCG(seed, 0))
	workload := clients.NewWith(clients.Options{Seed: seed, Nodes: []*wire.Client{wire.New(server.URL())}, Bulk: 5000, Owners: 8})
	within(t, workload.Prepare)
	unfinished := func() bool {
		return !worked(workload) || slices.ContainsFunc(goals, func(reached func() bool) bool { return !reached() })
	}
	round := 0
	// A busy machine needs more rounds.
	for ; (round < kills || unfinished() && round < 10*kills) && !t.Failed(); round++ {
		workUntilKilled(t.Context(), server, workload, random)
		change(random)
		restart(server, random)
		within(t, workload.Crashed)
	}
	if t.Logf("%d kills, %v", round, workload.Done()); !worked(workload) {
		t.Error("a kind of change never happened, so nothing is proved about it")
	}
	within(t, workload.Finish)
	must(t, workload.Check())
	return workload
}

// within runs a step of the clients that repeats its requests until they are answered.
func within(t *testing.T, step func(context.Context) error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), harness.Timeout)
	defer cancel()
	if err := step(ctx); err != nil {
		t.Error(err) // the history may tell why
	}
}

// requireKept checks that a server has everything that the clients have written.
func requireKept(t *testing.T, workload *clients.Workload, server *harness.Server) {
	t.Helper()
	within(t, func(ctx context.Context) error { return workload.Successor(ctx, server.URL()) })
	must(t, workload.Check())
}

// worked reports whether every kind of change has happened.
func worked(workload *clients.Workload) bool {
	done := workload.Done()
	return done["append"] > 0 && done["fork"] > 0 && done["close"] > 0 && done["delete"] > 0
}

// requireCold refuses a run in which no bytes ever left memory.
func requireCold(t *testing.T, dir string) {
	t.Helper()
	objects, err := countCold(dir)
	if err != nil || objects == 0 {
		t.Errorf("%d cold objects (%v): flushing was not put to the test", objects, err)
	}
	t.Logf("%d cold objects at the end", objects)
}

func countCold(dir string) (int, error) {
	objects := 0
	err := filepath.WalkDir(dir, func(name string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Type().IsRegular() && filepath.Ext(name) == ".cold" {
			objects++
		}
		return err
	})
	return objects, err
}

// workUntilKilled returns when the server is dead and the clients have stopped.
func workUntilKilled(ctx context.Context, server *harness.Server, workload *clients.Workload, random *rand.Rand) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	// The moment of death is the fault that is injected here, so it is a time.
	timer := time.AfterFunc(time.Duration(random.Int64N(int64(longestLife))), server.Kill)
	defer timer.Stop()
	go func() {
		<-server.Exited()
		cancel()
	}()
	workload.Run(ctx)
	<-server.Exited()
}

// restart starts the next life, which now and then dies before it is ready.
func restart(server *harness.Server, random *rand.Rand) {
	for random.IntN(recoveryKill) == 0 {
		server.Relaunch()
		timer := time.AfterFunc(time.Duration(random.Int64N(int64(longestStart))), server.Kill)
		<-server.Exited()
		timer.Stop() // a life that ended by itself leaves its death to nobody
	}
	server.Restart()
}
