package placement_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"ursula/control/membership"
	"ursula/control/placement"
	"ursula/integration/lib/testtier"
)

// Both planners keep a cluster together: nodes join, leave, fail and come back while groups are
// moved. One fails at a time, also while another gets its groups, and the next one after all groups
// are complete again. So every group always has two living voters that are a majority, and in the
// end three.
func TestGroupsMoveWhileNodesComeAndGo(t *testing.T) {
	testtier.Slow(t)
	for seed := range testtier.Seeds(10) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			j := newJourney(seed)
			for range 12 {
				if j.happen() {
					for range j.rng.IntN(8) {
						j.round(t)
					}
					j.fail()
				}
				for rounds := 0; !j.complete(); rounds++ {
					if rounds > 1000 {
						t.Fatalf("not complete: %+v", j.view)
					}
					j.round(t)
				}
			}
		})
	}
}

type journey struct {
	moveCluster
	rng     *rand.Rand
	ids     int
	silence int // rounds that a node has been silent
}

func newJourney(seed uint64) *journey {
	j := &journey{rng: rand.New(rand.NewPCG(seed, 0))}
	for range 6 {
		j.join()
	}
	for id := range uint32(40) {
		voters := []string{"1", "2", "3", "4", "5"}
		j.put(placement.Group{ID: id, Leader: voters[id%5], LeaderReported: true, Settled: true, Voters: voters, Open: voters})
	}
	return j
}

func (j *journey) join() {
	j.ids++
	j.view.Members = append(j.view.Members, placement.Member{
		ID: fmt.Sprint(j.ids), State: membership.Active, Reachable: true, Zone: string("abc"[j.ids%3]),
	})
}

// happen lets something happen to one node, and says whether the cluster has one more then.
func (j *journey) happen() (more bool) {
	down := slices.IndexFunc(j.view.Members, func(m placement.Member) bool { return !m.Reachable })
	switch {
	case down >= 0 && j.rng.IntN(2) == 0:
		j.view.Members[down].Reachable, j.view.Members[down].Gone = true, false
		return true
	case down >= 0:
		j.view.Members[down].State = membership.Leaving
	case len(j.view.Members) < 7:
		j.join()
		return true
	case j.rng.IntN(3) == 0:
		j.view.Members[j.rng.IntN(len(j.view.Members))].State = membership.Leaving
	default:
		j.fail()
	}
	return false
}

func (j *journey) fail() {
	j.view.Members[j.rng.IntN(len(j.view.Members))].Reachable, j.silence = false, 0
}

// round is one second: leaders are elected, nodes open and drop replicas, the placement is planned,
// and the moves are made.
func (j *journey) round(t *testing.T) {
	j.silence++
	for i := range j.view.Members {
		m := &j.view.Members[i]
		m.Gone = !m.Reachable && j.silence > 5
	}
	j.view.Placement, _ = placement.Plan(j.view.Input(3, true), j.view.Placement)
	for i := range j.view.Groups {
		j.check(t, &j.view.Groups[i])
	}
	j.carryOut(placement.Moves(j.view, placement.DefaultLimits()))
	j.view.Members = slices.DeleteFunc(j.view.Members, func(m placement.Member) bool {
		return m.State == membership.Leaving && j.view.FullyRemoved(m.ID)
	})
}

func (j *journey) check(t *testing.T, g *placement.Group) {
	alive := func(id string) bool {
		return slices.ContainsFunc(j.view.Members, func(m placement.Member) bool { return m.ID == id && m.Reachable })
	}
	var living []string
	for _, id := range g.Voters {
		if alive(id) {
			living = append(living, id)
		}
	}
	if len(living) < 2 || 2*len(living) <= len(g.Voters) {
		t.Fatalf("group %d has the voters %v, of which %v answer", g.ID, g.Voters, living)
	}
	if !alive(g.Leader) {
		g.Leader = living[0]
	}
	g.Open, g.Lag = slices.Concat(g.Voters, g.Learners, j.view.Placement.Of(g.ID, nil)), map[string]uint64{}
	g.Trailing = nil
	for _, id := range g.Open {
		if alive(id) {
			g.Lag[id] = 0
		}
		if !slices.Contains(g.Voters, id) && j.rng.IntN(3) > 0 {
			g.Lag[id], g.Trailing = 1000, append(g.Trailing, id)
		}
	}
}

// complete says that every group is where it is to be, with three nodes or five, and that nothing
// is left to do.
func (j *journey) complete() bool {
	next, _ := placement.Plan(j.view.Input(3, true), j.view.Placement)
	if next.Version != j.view.Placement.Version || next.Version == 0 || len(placement.Moves(j.view, placement.DefaultLimits())) > 0 {
		return false
	}
	for _, m := range j.view.Members {
		if m.State == membership.Leaving || !m.Reachable && !m.Gone {
			return false
		}
	}
	for _, g := range j.view.Groups {
		if len(g.Voters) != 3 && g.ID > 0 {
			return false
		}
	}
	return true
}
