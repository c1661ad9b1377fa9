package placement_test

import (
	"slices"

	"ursula/control/placement"
)

// failer is a *testing.T or a *rapid.T.
type failer interface{ Fatalf(string, ...any) }

// cluster brings placements about at once.
type cluster struct {
	view    placement.Input
	now     placement.Placement
	stepped func() // nil, or called after each step of settle
}

func (c *cluster) put(g placement.GroupLoad, on []string) {
	if c.now.Groups != nil || len(on) > 0 {
		c.now.Groups = slices.Clone(c.now.Groups)
	}
	if int(g.ID) < len(c.view.Groups) {
		c.view.Groups[g.ID] = g
	} else {
		c.view.Groups = append(c.view.Groups, g)
	}
	if on == nil {
		return
	}
	if int(g.ID) < len(c.now.Groups) {
		c.now.Groups[g.ID] = on
	} else {
		c.now.Groups = append(c.now.Groups, on)
	}
}

// step plans once, and returns the changes.
func (c *cluster) step() []placement.Change {
	next, why := placement.Plan(c.view, c.now)
	c.now = next
	for g, nodes := range next.Groups {
		c.view.Groups[g].Voters, c.view.Groups[g].Settled = nodes, true
	}
	return why
}

// settle steps until nothing changes, and returns how many replicas were made.
func (c *cluster) settle(t failer) (moves int) {
	for range 100 {
		version := c.now.Version
		for _, change := range c.step() {
			if change.Add != "" {
				moves++
			}
		}
		if c.now.Version == version {
			return moves
		}
		if c.stepped != nil {
			c.stepped()
		}
	}
	t.Fatalf("still moving after 100 steps")
	return 0
}
