package node

import (
	"context"
	"fmt"

	"ursula/core/replication/forward"
	"ursula/core/replication/group"
	"ursula/core/store/page"
	"ursula/core/stream"
)

// planner plans with the replicas of this node, and has other nodes plan for groups of which it
// has none.
type planner struct {
	node    *Node
	history bool      // it waits for no leader
	reader  uint64    // the incarnation that a client reads; 0 for none
	kept    keptPlans // nil: each range is asked for
}

var _ page.Planner = planner{}

// errBehind says that a replica lacks bytes which a fork inherits.
var errBehind = fmt.Errorf("%w, and the source of the fork is not here yet", group.ErrNoLeader)

// Plan implements page.Planner. The bytes of an incarnation never change, so a replica that
// has them need not be current. One that lacks them is made to be.
func (p planner) Plan(ctx context.Context, r page.Range) (page.Plan, error) {
	return find(ctx, p.node, p.node.groupOf(r.Name), func(g *nodeGroup) (page.Plan, error) {
		if g.remote != nil {
			return p.remote(ctx, g, &r)
		}
		return p.here(ctx, g, &r)
	})
}

func (p planner) here(ctx context.Context, g *nodeGroup, r *page.Range) (plan page.Plan, err error) {
	pin := p.node.reader.Pin(g.id) // before the plan, so that no object of it is deleted
	plan, err = g.locate(r)
	if err != nil && !p.history {
		if err = g.confirm(ctx); err == nil {
			plan, err = g.locate(r)
		}
	}
	if err != nil {
		pin.Release()
		return plan, err
	}
	plan.Objects = pin
	return plan, nil
}

// remote has another node plan. Nothing keeps the objects of such a plan from being deleted: the
// reader then asks for another one.
func (p planner) remote(ctx context.Context, g *nodeGroup, r *page.Range) (page.Plan, error) {
	if p.kept != nil && !r.Ends {
		if spans := p.kept.plan(ctx, p, g, r); len(spans) > 0 || r.Ahead {
			return page.Plan{Spans: spans, Objects: p.node.reader.Pin(g.id)}, nil
		}
	}
	plan, err := g.remote.Plan(ctx, &forward.Query{
		Name: r.Name, ID: r.ID, From: stream.Offset{Position: r.From}, Max: r.To - r.From,
		Renew: r.ID == p.reader, RecordEnd: r.Ends, Records: r.Records,
	})
	switch {
	case err != nil:
		return page.Plan{}, err
	case r.Ends:
		return page.Plan{Spans: []stream.Span{{From: r.From, To: r.To}}, Ends: []uint64{plan.From}}, nil
	}
	return page.Plan{Spans: plan.Spans, Ends: plan.Ends, Objects: p.node.reader.Pin(g.id)}, nil
}

func (g *nodeGroup) locate(r *page.Range) (plan page.Plan, err error) {
	g.engine.Replica().View(func(m *stream.Machine) {
		var p stream.Plan
		if p, err = m.InheritedPlan(r.Name, r.ID, r.From, r.To); err == nil && p.To < r.To {
			err = errBehind
		}
		plan.Spans = p.Spans
		if r.Ends || r.Records {
			plan.Ends = m.RecordEnds(r.Name, r.ID, r.From, r.To)
		}
	})
	return plan, err
}

// pages returns what reads ranges of streams here.
func (n *Node) pages(p planner) page.Reader {
	return page.Reader{Planner: p, PieceBytes: n.options.PieceBytes}
}
