package rollout_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ursula/control/admin"
	"ursula/control/rollout"
)

// sharedFleet is a fleet for several executors. Its member list has versions, and a stop takes a
// while to arrive.
type sharedFleet struct {
	*fleet
	mu sync.Mutex
}

func newSharedFleet(t *testing.T) *sharedFleet {
	f := &sharedFleet{fleet: newFleet(t)}
	f.supervise = true
	return f
}

func (f *sharedFleet) Status(ctx context.Context) (admin.Status, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.fleet.Status(ctx)
}

func (f *sharedFleet) Probe(ctx context.Context, n rollout.Node) (admin.Status, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.fleet.Probe(ctx, n)
}

func (f *sharedFleet) Stop(ctx context.Context, n rollout.Node) error {
	time.Sleep(700 * time.Millisecond)
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.fleet.Stop(ctx, n)
}

func (f *sharedFleet) Drain(ctx context.Context, id string) (uint64, error) {
	return f.change(ctx, f.fleet.Drain, id)
}

func (f *sharedFleet) Undrain(ctx context.Context, id string) (uint64, error) {
	return f.change(ctx, f.fleet.Undrain, id)
}

func (f *sharedFleet) change(ctx context.Context, do func(context.Context, string) (uint64, error), id string) (uint64, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.list++
	_, err := do(ctx, id)
	return f.list, err
}

func (f *sharedFleet) execute(p rollout.Plan) error {
	e := rollout.Executor{
		Cluster: f, Nodes: f, Progress: f.say, Timeout: time.Minute, Pause: 500 * time.Millisecond, Turn: 3 * time.Second,
		Save: func(rollout.Plan) error { return nil },
	}
	return e.Run(f.t.Context(), p)
}

func planFor(ids ...string) rollout.Plan {
	var nodes []rollout.Node
	for _, id := range ids {
		nodes = append(nodes, rollout.Node{ID: id})
	}
	return rollout.New(nodes, "")
}

// together executes two plans, the second after a delay.
func (f *sharedFleet) together(a, b rollout.Plan, delay time.Duration) (first, second error) {
	var running sync.WaitGroup
	running.Go(func() { first = f.execute(a) })
	time.Sleep(delay)
	second = f.execute(b)
	running.Wait()
	return first, second
}

// The fleet's Stop fails the test if a node stops before the other has caught up.
func TestTwoRolloutsTakeTurns(t *testing.T) {
	for delay := time.Duration(0); delay < 4*time.Second; delay += 130 * time.Millisecond {
		for _, ids := range [][2]string{{"1", "2"}, {"2", "1"}} {
			synctest.Test(t, func(t *testing.T) {
				f := newSharedFleet(t)
				err := errors.Join(f.together(planFor(ids[0]), planFor(ids[1]), delay))
				if err != nil || f.processes["1"].boot != 2 || f.processes["2"].boot != 2 {
					t.Errorf("nodes %v, %v apart: %v", ids, delay, err)
				}
			})
		}
	}
}

func TestOfTwoRolloutsThatUndoEachOtherOneGivesUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newSharedFleet(t)
		drain, undrain := planFor("1"), planFor("1")
		drain.Steps, undrain.Steps = drain.Steps[1:2], undrain.Steps[5:]
		first, second := f.together(drain, undrain, 100*time.Millisecond)
		if first == nil || !strings.Contains(first.Error(), "reversed the drain of node 1; another rollout") || second != nil {
			t.Errorf("got %v, and %v", first, second)
		}
	})
}

func TestARolloutGoesOnBesideADrainedNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newSharedFleet(t)
		f.processes["3"].drains, f.processes["3"].leads, f.processes["3"].up = true, 0, false
		if err := f.execute(planFor("1")); err == nil || !strings.Contains(err.Error(), "another rollout has drained node 3") {
			t.Errorf("while it is down: %v", err)
		}
		f.processes["3"].up = true
		if err := errors.Join(f.execute(planFor("1", "2", "3")), f.done()); err != nil {
			t.Error(err)
		}
	})
}
