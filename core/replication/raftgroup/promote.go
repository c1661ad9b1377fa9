package raftgroup

import (
	"context"
	"fmt"
	"slices"

	"github.com/hashicorp/raft"

	"ursula/core/replication/group"
)

// Promote makes a learner a voter once agree, which asks that node, returns nil. A node that drops its replica does not
// agree, and drops it only if the group's configuration lacks the node.
//
// Promote first adds the learner again, which changes nothing but the index of the configuration. The promotion is valid for
// this configuration only. So if Raft looks at the request late, perhaps in another term, the node has been a member all the
// time, and has kept its replica.
func (e *Engine) Promote(ctx context.Context, id string, agree func(context.Context) error) error {
	if _, learners := e.servers(); !slices.Contains(learners, id) {
		return fmt.Errorf("node %s is no learner of the group", id)
	}
	e.alone.Store(false)
	var learner raft.IndexFuture
	err := e.change(ctx, func() raft.IndexFuture {
		learner = e.raft.AddNonvoter(raft.ServerID(id), raft.ServerAddress(id), 0, 0)
		return learner
	})
	if err != nil {
		return err
	}
	if err := agree(ctx); err != nil {
		return fmt.Errorf("node %s does not agree to vote: %w", id, err)
	}
	return e.change(ctx, func() raft.IndexFuture {
		return e.raft.AddVoter(raft.ServerID(id), raft.ServerAddress(id), learner.Index(), 0)
	})
}

// MayRelease returns nil if another node may drop its replica of the group: this node leads, which a majority has confirmed
// after the call, and the committed configuration lacks the other node. It also returns the last committed entry.
func (e *Engine) MayRelease(ctx context.Context, id string) (at End, err error) {
	if err := e.Confirm(ctx); err != nil {
		return at, err
	}
	v := e.View()
	switch {
	case !v.Settled:
		return at, fmt.Errorf("%w: the members of the group change", group.ErrNoLeader)
	case slices.Contains(v.Voters, id), slices.Contains(v.Learners, id):
		return at, fmt.Errorf("node %s is a member of the group", id)
	}
	p, leads := e.Position()
	if !leads || p.Term != v.Term {
		return at, group.ErrNoLeader
	}
	return End{p.Term, p.Commit}, nil
}
