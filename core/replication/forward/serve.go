package forward

import (
	"context"
	"encoding/binary"
	"fmt"
	"time"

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

// Propose answers MethodPropose. The command becomes the group's; payload must
// not be used again.
func (s *Server) Propose(ctx context.Context, _ string, payload []byte) ([]byte, error) {
	p, err := decodePropose(payload)
	if err != nil {
		return nil, err
	}
	ctx, span := s.resume(ctx, p.trace, MethodPropose)
	r, err := s.propose(ctx, &p)
	end(span, err)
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

// Drive answers MethodDrive, which names the fork in a command.
func (s *Server) Drive(ctx context.Context, _ string, payload []byte) ([]byte, error) {
	p, err := decodePropose(payload)
	if err != nil || p.command.Fork == nil {
		return nil, errWire
	}
	ctx, span := s.resume(ctx, p.trace, MethodDrive)
	r, err := s.node.DriveHere(ctx, p.command.Name, p.command.Fork)
	end(span, err)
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

// Advance answers MethodAdvance: the sender has committed entries, and sends no further entry that would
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
