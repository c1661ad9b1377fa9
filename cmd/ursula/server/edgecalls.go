package server

import (
	"context"
	"errors"

	"ursula/core/base/rpc"

	"ursula/core/node"
	"ursula/core/replication/forward"
	"ursula/core/replication/group"
	"ursula/core/stream"
	"ursula/infra/rpc/transport"
)

func edgeRights() transport.EdgeRights {
	return transport.EdgeRights{Methods: rpc.Methods(rpc.Edges), Services: rpc.Services(rpc.Edges)}
}

// forEdges is the node as edges may use it: they propose what clients ask for, and not what nodes
// agree on among themselves, such as the member list or where cold objects are.
type forEdges struct{ *node.Node }

var _ forward.Node = forEdges{}

var errNotForEdges = errors.New("edges must not propose this command")

func mayPropose(c *stream.Command) error {
	switch c.Op {
	case stream.OpCreate, stream.OpAppend, stream.OpDelete, stream.OpAttributes, stream.OpTransaction, stream.OpPublish, stream.OpTrim:
		return nil
	}
	return errNotForEdges
}

// ProposeHere implements forward.Node.
func (n forEdges) ProposeHere(ctx context.Context, id uint32, c *stream.Command) (stream.Result, error) {
	if err := mayPropose(c); err != nil {
		return stream.Result{}, err
	}
	return n.Node.ProposeHere(ctx, id, c)
}

// BeginHere implements forward.Node.
func (n forEdges) BeginHere(id uint32, c *stream.Command, reply group.Reply) error {
	if err := mayPropose(c); err != nil {
		return err
	}
	return n.Node.BeginHere(id, c, reply)
}
