package placement_test

import (
	"slices"

	"ursula/control/placement"
)

// failer is a *testing.T or a *rapid.T.

// moveCluster carries moves out as Raft would, if all goes well.
type moveCluster struct{ view placement.View }

func (c *moveCluster) put(g placement.Group) {
	for i, o := range c.view.Groups {
		if o.ID == g.ID {
			c.view.Groups[i] = g
			return
		}
	}
	c.view.Groups = append(c.view.Groups, g)
}

func (c *moveCluster) carryOut(moves []placement.Move) {
	for _, m := range moves {
		i := slices.IndexFunc(c.view.Groups, func(g placement.Group) bool { return g.ID == m.Group })
		c.view.Groups[i] = after(c.view.Groups[i], m)
	}
}

func after(g placement.Group, m placement.Move) placement.Group {
	g.Voters, g.Learners = slices.Clone(g.Voters), slices.Clone(g.Learners)
	gone := func(id string) bool { return id == m.Member }
	switch m.Kind {
	case placement.AddLearner:
		g.Learners = append(g.Learners, m.Member)
	case placement.Promote:
		g.Learners = slices.DeleteFunc(g.Learners, gone)
		g.Voters = append(g.Voters, m.Member)
	case placement.Remove:
		g.Voters, g.Learners = slices.DeleteFunc(g.Voters, gone), slices.DeleteFunc(g.Learners, gone)
	case placement.Transfer:
		g.Leader = m.Member
	}
	return g
}

// settle plans and carries out until there is nothing to do, and says how many
// times there was.
func (c *moveCluster) settle(t failer, l placement.Limits) int {
	for round := range 1000 {
		moves := placement.Moves(c.view, l)
		if len(moves) == 0 {
			return round
		}
		c.carryOut(moves)
	}
	t.Fatalf("still moving after 1000 rounds: %v", placement.Moves(c.view, l))
	return 0
}
