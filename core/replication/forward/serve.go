package forward

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"ursula/core/base/buggify"
	"ursula/core/base/rpc"

	"ursula/core/base/trace"
	"ursula/core/replication/group"
	"ursula/core/stream"
)

// Server answers the calls of other nodes. Its methods may be called
// concurrently.
type Server struct {
	node   Node
	tracer trace.Tracer // nil: no tracing
}

// NewServer returns the server of a node.
func NewServer(n Node) *Server { return &Server{node: n} }

// electionTimeout is how long a request that reaches this node during an election waits for the
// node to win and start serving as the leader. Waiting is better than failing at once, because the
// sender knows no other leader to try.
const electionTimeout = 2 * time.Second

// Propose answers rpc.Propose. The caller must not reuse payload, because the decoded command
// points into it.
func (s *Server) Propose(ctx context.Context, _ string, payload []byte) ([]byte, error) {
	p, err := decodePropose(payload)
	if err != nil {
		return nil, err
	}
	ctx, span := s.resume(ctx, p.trace, rpc.Propose)
	r, err := s.propose(ctx, &p)
	endSpan(span, err)
	return encodeOutcome(&r, err), nil
}

func (s *Server) propose(ctx context.Context, p *proposal) (stream.Result, error) {
	g := s.node.Local(p.group)
	if g == nil {
		return stream.Result{}, notOpen(p.group)
	}
	ctx, cancel := group.LimitElectionWait(ctx, g, electionTimeout)
	defer cancel()
	buggify.Delay("forward: before a forwarded command is proposed")
	return s.node.ProposeHere(ctx, p.group, &p.command)
}

// Drive answers rpc.Drive, which asks this node to finish creating a fork that is not visible yet.
// The payload is a command that identifies the fork.
func (s *Server) Drive(ctx context.Context, _ string, payload []byte) ([]byte, error) {
	p, err := decodePropose(payload)
	if err != nil || p.command.Fork == nil {
		return nil, errWire
	}
	ctx, span := s.resume(ctx, p.trace, rpc.Drive)
	r, err := s.node.DriveHere(ctx, p.command.Name, p.command.Fork)
	endSpan(span, err)
	return encodeOutcome(&r, err), nil
}

// has checks that this node has a replica of the group. If not, it returns an error that wraps
// group.ErrNoLeader.
func (s *Server) has(id uint32) error {
	if s.node.Local(id) == nil {
		return notOpen(id)
	}
	return nil
}

func notOpen(id uint32) error { return fmt.Errorf("%w: group %d is not open", group.ErrNoLeader, id) }

// Advance answers rpc.Advance, a commit notice (see Notices). It passes each commit position to the
// local replica of its group.
func (s *Server) Advance(_ context.Context, from string, payload []byte) ([]byte, error) {
	const size = 4 + positionBytes
	if len(payload)%size != 0 {
		return nil, errWire
	}
	for ; len(payload) > 0; payload = payload[size:] {
		if g := s.node.Local(binary.LittleEndian.Uint32(payload)); g != nil {
			g.Advance(from, decodePosition(payload[4:]))
		}
	}
	return nil, nil
}

var _ group.Engine = (*Engine)(nil)

// Methods lists the calls that a Server answers.
func Methods() []rpc.Method {
	return []rpc.Method{
		rpc.Propose, rpc.ReadIndex, rpc.Advance, rpc.Drive, rpc.Hear, rpc.Plan, rpc.List, rpc.Leader, rpc.Release, rpc.Agree,
		rpc.ProposeAll, rpc.Prepared,
	}
}

// Answer dispatches a call from another node to the handler for method m.
func (s *Server) Answer(ctx context.Context, m rpc.Method, from string, payload []byte) ([]byte, error) {
	switch m {
	case rpc.Propose:
		return s.Propose(ctx, from, payload)
	case rpc.ProposeAll:
		// BeginAll has declined the call, and an empty answer says that no command was executed.
		return nil, nil
	case rpc.ReadIndex:
		return s.ReadIndex(ctx, from, payload)
	case rpc.Advance:
		return s.Advance(ctx, from, payload)
	case rpc.Drive:
		return s.Drive(ctx, from, payload)
	case rpc.Hear:
		return s.Hear(payload)
	case rpc.Plan:
		return s.Plan(ctx, payload)
	case rpc.List:
		return s.List(ctx, payload)
	case rpc.Leader:
		return s.Leader(ctx, payload)
	case rpc.Release:
		return s.Release(ctx, from, payload)
	case rpc.Agree:
		return s.Agree(payload)
	case rpc.Prepared:
		return s.Prepared(payload)
	}
	return nil, fmt.Errorf("%w: method %d", errWire, m)
}

// NotServing returns the response to a call that arrives while the node is starting. If the call
// carries a command, the response says that the command was not executed, so that the sender can
// safely send it again.
func NotServing(m rpc.Method) ([]byte, error) {
	err := fmt.Errorf("%w: the node is starting", group.ErrNoLeader)
	if m == rpc.Propose || m == rpc.Drive {
		return encodeOutcome(nil, err), nil
	}
	return nil, err
}

// ForEdges wraps n so that it accepts only the commands that edges (servers without replicas) may
// propose: those that come from client requests. It rejects internal commands, such as changes of
// the member list or of the locations of cold objects.
func ForEdges(n Node) Node { return forEdges{n} }

type forEdges struct{ Node }

var errNotForEdges = errors.New("edges must not propose this command")

func mayPropose(c *stream.Command) error {
	if !c.Op.FromClient() {
		return errNotForEdges
	}
	return nil
}

// ProposeHere implements Node.
func (n forEdges) ProposeHere(ctx context.Context, id uint32, c *stream.Command) (stream.Result, error) {
	if err := mayPropose(c); err != nil {
		return stream.Result{}, err
	}
	return n.Node.ProposeHere(ctx, id, c)
}

// BeginHere implements Node.
func (n forEdges) BeginHere(id uint32, proposals []group.Proposal, reply group.Reply) error {
	for i := range proposals {
		if err := mayPropose(proposals[i].Command); err != nil {
			return err
		}
	}
	return n.Node.BeginHere(id, proposals, reply)
}
