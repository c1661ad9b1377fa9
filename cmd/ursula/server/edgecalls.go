package server

import (
	"context"
	"errors"

	"ursula/core/node"
	"ursula/core/replication/forward"
	"ursula/core/replication/group"
	"ursula/core/stream"
	"ursula/infra/rpc/transport"
)

// edgeRights are what a member answers to edges: who the members are, which group has a stream, who leads it, commands of
// clients, reads, operations on buckets, and the status of the cluster. Requests about subscriptions come as HTTP. Edges also hear tail events.
func edgeRights() transport.EdgeRights {
	rights := transport.EdgeRights{Services: []string{serviceControl, serviceReads, serviceEvents}}
	for _, m := range []method{
		methodHello, methodMetadata, methodBuckets, methodStatus, forward.MethodLeader, forward.MethodPropose, forward.MethodDrive, forward.MethodPlan,
	} {
		rights.Methods = append(rights.Methods, transport.Method(m))
	}
	return rights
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
