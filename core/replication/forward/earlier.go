package forward

import (
	"context"
	"errors"
	"slices"

	"ursula/core/replication/group"
	"ursula/core/stream"
)

// ForEarlierEdges returns a variant of s that serves edges (servers without replicas) of releases
// 0.2 and 0.3. Those edges cannot decode the StoredIdentity and the Fold of a stream, so this
// server omits them from results and plans.
//
// Normally, a node does not use a new field until the feature version shows that all members
// support it. That does not protect edges. They are not members, so the feature version can rise
// while old edges are still running.
func (s *Server) ForEarlierEdges() *Server {
	return &Server{node: forEarlierEdges{s.node}, tracer: s.tracer}
}

type forEarlierEdges struct{ Node }

// ProposeHere implements Node.
func (n forEarlierEdges) ProposeHere(ctx context.Context, id uint32, c *stream.Command) (stream.Result, error) {
	r, err := n.Node.ProposeHere(ctx, id, c)
	return withoutIdentities(r), err
}

// BeginHere implements Node.
func (n forEarlierEdges) BeginHere(id uint32, proposals []group.Proposal, reply group.Reply) error {
	return n.Node.BeginHere(id, proposals, earlierReply{reply, proposals})
}

// DriveHere implements Node.
func (n forEarlierEdges) DriveHere(ctx context.Context, name stream.Name, f *stream.Fork) (stream.Result, error) {
	r, err := n.Node.DriveHere(ctx, name, f)
	return withoutIdentities(r), err
}

// errNeedsFold refuses to describe a stream to an earlier edge. It asks for that before it reads a
// trimmed stream from the start, or forks it, and would then leave out the rows that only the fold
// has.
var errNeedsFold = errors.New("the stream is compacted and trimmed, which needs a newer edge")

// PlanHere implements Node.
func (n forEarlierEdges) PlanHere(ctx context.Context, id uint32, q *Query) (stream.Plan, error) {
	plan, err := n.Node.PlanHere(ctx, id, q)
	if q.Max == 0 && plan.Info.NeedsFold() {
		return stream.Plan{}, errNeedsFold
	}
	plan.Info.StoredIdentity, plan.Info.Fold = "", nil
	return plan, err
}

type earlierReply struct {
	group.Reply
	proposals []group.Proposal
}

// Done implements group.Reply.
func (e earlierReply) Done() {
	for i := range e.proposals {
		e.proposals[i].Result = withoutIdentities(e.proposals[i].Result)
	}
	e.Reply.Done()
}

// withoutIdentities returns a copy of r with all StoredIdentity fields cleared, for edges that
// cannot decode them. It does not modify data that r points to, because other callers may share
// that data.
func withoutIdentities(r stream.Result) stream.Result {
	if r.Info != nil && r.Info.StoredIdentity != "" {
		info := *r.Info
		info.StoredIdentity = ""
		r.Info = &info
	}
	r.Parts = slices.Clone(r.Parts)
	for i := range r.Parts {
		r.Parts[i] = withoutIdentities(r.Parts[i])
	}
	return r
}
