package forward

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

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

// electionTimeout is how long a call waits on a node that was elected and does not serve yet. The caller
// knows no other node to ask.
const electionTimeout = 2 * time.Second

// Propose answers rpc.Propose. The command becomes the group's; payload must
// not be used again.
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
	ctx, cancel, err := s.await(ctx, p.group)
	if err != nil {
		return stream.Result{}, err
	}
	defer cancel()
	return s.node.ProposeHere(ctx, p.group, &p.command)
}

// Drive answers rpc.Drive, which names the fork in a command.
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

// await bounds a call to a node that may be about to lead. It costs nothing while the node leads.
func (s *Server) await(ctx context.Context, id uint32) (context.Context, context.CancelFunc, error) {
	g := s.node.Local(id)
	if g == nil {
		return nil, nil, notOpen(id)
	}
	if g.Leads() {
		return ctx, func() {}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, electionTimeout)
	return ctx, cancel, nil
}

// has returns nil if this node has a replica of the group.
func (s *Server) has(id uint32) error {
	if s.node.Local(id) == nil {
		return notOpen(id)
	}
	return nil
}

func notOpen(id uint32) error { return fmt.Errorf("%w: group %d is not open", group.ErrNoLeader, id) }

// Advance answers rpc.Advance: the sender has committed entries, and sends no further entry that would
// tell so.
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
	return []rpc.Method{rpc.Propose, rpc.ReadIndex, rpc.Advance, rpc.Drive, rpc.Hear, rpc.Plan, rpc.List, rpc.Leader, rpc.Release, rpc.Agree}
}

// Answer answers a call of another node, whichever it is.
func (s *Server) Answer(ctx context.Context, m rpc.Method, from string, payload []byte) ([]byte, error) {
	switch m {
	case rpc.Propose:
		return s.Propose(ctx, from, payload)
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
	}
	return nil, fmt.Errorf("%w: method %d", errWire, m)
}

// NotServing is the answer to a call while the node is not open. Who sent a
// command learns from it that nothing happened.
func NotServing(m rpc.Method) ([]byte, error) {
	err := fmt.Errorf("%w: the node is starting", group.ErrNoLeader)
	if m == rpc.Propose || m == rpc.Drive {
		return encodeOutcome(nil, err), nil
	}
	return nil, err
}

// ErrWaits says that a command has to wait before it is proposed.
var ErrWaits = errors.New("the command waits for another one")

// Begin answers rpc.Propose through reply, without waiting, if this node leads and the command is not
// traced. It reports whether it does. The payload belongs to the command then.
func (s *Server) Begin(payload []byte, reply Reply) (ok bool) {
	p, err := decodePropose(payload)
	if err != nil || p.trace != nil {
		return false
	}
	if g := s.node.Local(p.group); g == nil || !g.Leads() {
		return false
	}
	begun := &asyncProposal{command: p.command, reply: reply}
	err = s.node.BeginHere(p.group, &begun.command, begun)
	if errors.Is(err, ErrWaits) {
		return false
	}
	if err != nil {
		begun.Outcome(stream.Result{}, err)
		begun.Send()
	}
	return true
}

// Reply takes the answer to a call. Its methods are called once each, and do not wait.
type Reply interface {
	Answer(answer []byte)
	// Send has what was answered go out, together with what others have answered.
	Send()
}

// asyncProposal is a command whose caller is answered when its outcome is known.
type asyncProposal struct {
	command stream.Command
	reply   Reply
}

// Outcome implements group.Reply.
func (b *asyncProposal) Outcome(r stream.Result, err error) { b.reply.Answer(encodeOutcome(&r, err)) }

// Send implements group.Reply.
func (b *asyncProposal) Send() { b.reply.Send() }

// ForEdges returns the node as edges may use it. They propose what clients ask for, and not what nodes
// decide among themselves, such as the member list or where cold objects are.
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
func (n forEdges) BeginHere(id uint32, c *stream.Command, reply group.Reply) error {
	if err := mayPropose(c); err != nil {
		return err
	}
	return n.Node.BeginHere(id, c, reply)
}
