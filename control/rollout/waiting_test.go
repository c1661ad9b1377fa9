package rollout_test

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ursula/control/admin"
	"ursula/control/rollout"
)

// closedFleet has nodes that refuse reads for ten seconds. Node 1 answers for the cluster.
type closedFleet struct {
	*fleet
	closed []string
	until  time.Time
}

func (f closedFleet) Status(ctx context.Context) (admin.Status, error) {
	return f.Probe(ctx, rollout.Node{ID: "1"})
}

func (f closedFleet) Probe(ctx context.Context, n rollout.Node) (admin.Status, error) {
	if slices.Contains(f.closed, n.ID) && time.Now().Before(f.until) {
		return admin.Status{}, &admin.Problem{Status: http.StatusUnauthorized, Detail: "refused"}
	}
	return f.fleet.Probe(ctx, n)
}

func TestARefusalIsToldAtOnce(t *testing.T) {
	for closed, want := range map[string]string{
		"1":     "waiting to verify node 1: refused",
		"1 2 3": "rollout stopped before step 1 of 18, verify node 1: refused",
	} {
		synctest.Test(t, func(t *testing.T) {
			start := time.Now()
			f := closedFleet{newFleet(t), strings.Fields(closed), start.Add(10 * time.Second)}
			f.supervise = true
			var atOnce []string
			say := func(line string) {
				if time.Since(start) == 0 {
					atOnce = append(atOnce, line)
				}
			}
			e := rollout.Executor{
				Cluster: f, Nodes: f, Progress: say, Timeout: time.Minute, Pause: time.Second,
				Save: func(rollout.Plan) error { return nil },
			}
			if err := e.Run(t.Context(), planFor("1", "2", "3")); err != nil {
				say(err.Error())
			}
			if !slices.Equal(atOnce, []string{want}) || (f.done() == nil) != (closed == "1") {
				t.Errorf("nodes %s refuse: said %q, and %v", closed, atOnce, f.done())
			}
		})
	}
}

func TestALongWaitIsExplainedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		var said []string
		f.say = func(line string) { said = append(said, line) }
		f.plan("")
		f.processes["3"].up = false
		if err := f.run(); err == nil || !slices.Equal(said, []string{"waiting to verify node 1: node 3 does not answer"}) {
			t.Errorf("%v, said %q", err, said)
		}
	})
}
