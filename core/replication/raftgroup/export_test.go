package raftgroup

import (
	"context"

	"github.com/hashicorp/raft"
)

// AddVoter makes a node a voter without the agreement that Promote asks for.
func (e *Engine) AddVoter(ctx context.Context, id string) error {
	e.alone.Store(false)
	return e.change(ctx, func() raft.IndexFuture {
		return e.raft.AddVoter(raft.ServerID(id), raft.ServerAddress(id), 0, 0)
	})
}
