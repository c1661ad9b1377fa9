package rollout_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"ursula/control/admin"
	"ursula/control/membership"
	"ursula/control/placement"
	"ursula/control/rollout"
)

// slowFleet has a slow node 3. Every process but a new one of node 3 says that it is behind, as
// release 0.7 does.
type slowFleet struct {
	*fleet
	keepsUp bool
}

func (f slowFleet) slowed(s admin.Status) admin.Status {
	s.Members[2].Health.Slow = "its syncs take 250ms"
	if !f.keepsUp || s.Boot != "2" {
		s.Members[2].CaughtUp, s.Groups[0].Behind = 5, []string{"3"}
	}
	return s
}

func (f slowFleet) Status(context.Context) (admin.Status, error) { return f.slowed(f.status()), nil }

func (f slowFleet) Probe(ctx context.Context, n rollout.Node) (admin.Status, error) {
	s, err := f.fleet.Probe(ctx, n)
	if err != nil {
		return s, err
	}
	return f.slowed(s), nil
}

func TestASlowNodeIsUpgradedFirstAndSaysWhetherItKeepsUp(t *testing.T) {
	for _, keepsUp := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			f := slowFleet{newFleet(t), keepsUp}
			f.supervise = true
			s, _ := f.Status(t.Context())
			var nodes []rollout.Node
			for _, m := range s.Members {
				nodes = append(nodes, rollout.Node{ID: m.ID, First: s.RestartsFirst(m.ID)})
			}
			e := rollout.Executor{
				Cluster: f, Nodes: f, Progress: f.say, Timeout: time.Minute, Pause: time.Second,
				Save: func(rollout.Plan) error { return nil },
			}
			err := e.Run(t.Context(), rollout.New(nodes, ""))
			if keepsUp {
				if err := errors.Join(err, f.done()); err != nil {
					t.Error(err)
				}
			} else if stuck := new(rollout.StuckError); !errors.As(err, &stuck) || stuck.Step != (rollout.Step{Node: "1", Do: rollout.Verify}) {
				t.Errorf("with a long backlog: %v", err)
			}
		})
	}
}

// Release 0.7 transfers no leadership to a member under disk pressure, so node 1 keeps its group.
func TestALeaderWithoutASuccessorStopsIfTheQuorumRemains(t *testing.T) {
	const warning, full = "disk pressure: the disk has 300 MiB free", "disk pressure: no room to write to: ENOSPC"
	for third, want := range map[string]rollout.Verb{warning: rollout.Stop, full: "", "": ""} {
		s := admin.Status{Boot: "1"}
		s.Groups = []placement.GroupStatus{{Leader: "1", Voters: []string{"1", "2", "3"}, Settled: true}}
		for _, id := range s.Groups[0].Voters {
			s.Members = append(s.Members, placement.MemberStatus{
				ID: id, State: membership.Active, Reachable: true, Votes: 1, CaughtUp: 1, Health: placement.Health{Unfit: warning},
			})
		}
		s.Members[0].State, s.Members[0].Leads, s.Members[2].Health.Unfit = membership.Draining, 1, third
		if v := rollout.Evaluate(rollout.Stop, rollout.Node{ID: "1"}, false, rollout.Observation{Cluster: s, Node: s}); v.Act != want || v.Done {
			t.Errorf("node 3 says %q: %+v", third, v)
		}
	}
}
