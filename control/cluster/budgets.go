package cluster

import (
	"context"
	"math"
	"slices"
	"time"

	"ursula/control/membership"
	"ursula/control/placement"
	"ursula/core/base/backoff"
	"ursula/core/node"
)

// budgetsEvery is the time between two updates of the limits that a node's peers set.
const budgetsEvery = time.Second

// Budgets keeps a node's or an edge's writes within what the replicas of each group can hold.
type Budgets struct {
	Node     *node.Node
	Self     string
	Members  func() membership.List
	Replicas func(group uint32) []string
	Groups   func() []placement.GroupStatus // the leaders' last reports; nil at an edge
}

// Update recomputes the node's limits.
func (b Budgets) Update() {
	var reported []placement.GroupStatus
	if b.Groups != nil {
		reported = b.Groups()
	}
	groups := make([]groupUse, b.Node.Groups())
	for id := range groups {
		groups[id] = groupUse{replicas: b.Replicas(uint32(id)), local: b.Node.Host().Replica(uint32(id)) != nil}
	}
	for _, r := range reported {
		if int(r.ID) < len(groups) {
			g := &groups[r.ID]
			g.replicas = slices.Compact(slices.Sorted(slices.Values(slices.Concat(g.replicas, r.Voters, r.Learners))))
			g.unflushed = r.Unflushed
		}
	}
	b.Node.LimitGroups(groupLimits(b.Self, b.Members(), groups))
}

// Run calls Update until ctx ends.
func (b Budgets) Run(ctx context.Context) {
	for backoff.Sleep(ctx, budgetsEvery) == nil {
		b.Update()
	}
}

// groupUse is a group's memory usage, and the nodes that bear it.
type groupUse struct {
	replicas  []string // current and planned
	local     bool     // this node has a replica
	unflushed int64
}

// groupLimits returns the smallest budget among the replicas of each group.
//
// A node counts the bytes of its own groups as they change. What a member holds for other groups is
// subtracted from its budget. Those groups' leaders report that usage, so a member that hangs while
// it is full blocks no writes.
func groupLimits(self string, list membership.List, groups []groupUse) []node.GroupLimit {
	budgets := make(map[string]membership.Budget, len(list.Members))
	for _, m := range list.Members {
		budgets[m.ID] = m.Budget.WithDefaults()
	}
	elsewhere := make(map[string]int64)
	for _, g := range groups {
		for _, id := range g.replicas {
			if !g.local {
				elsewhere[id] += g.unflushed
			}
		}
	}
	limits := make([]node.GroupLimit, len(groups))
	for i, g := range groups {
		l := node.GroupLimit{Hot: math.MaxInt64, Write: math.MaxInt64, Object: math.MaxInt64}
		for _, id := range g.replicas {
			b, known := budgets[id]
			if !known {
				continue
			}
			l.Write = min(l.Write, b.Write, b.Hot)
			if g.local && id != self {
				l.Hot, l.Object = min(l.Hot, b.Hot-elsewhere[id]), min(l.Object, b.Object)
			}
		}
		limits[i] = l
	}
	return limits
}

// followBudgets keeps the node within the budgets of the other members until Stop.
func (m *Member) followBudgets(n *node.Node) {
	b := Budgets{
		Node: n, Self: m.Members.self, Members: m.Members.listOrInitial, Replicas: m.Members.Replicas,
		Groups: func() []placement.GroupStatus { return m.Status().Groups },
	}
	b.Update()
	m.Go(b.Run)
}
