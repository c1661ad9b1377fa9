package forward

import (
	"errors"

	"ursula/core/stream"
)

// ErrWaits says that a command has to wait before it is proposed.
var ErrWaits = errors.New("the command waits for another one")

// Begin answers MethodPropose through reply, without waiting, if this node leads and the command is not
// traced. It reports whether it does. The payload belongs to the command then.
func (s *Server) Begin(payload []byte, reply Reply) (ok bool) {
	p, err := decodePropose(payload)
	if err != nil || p.trace != nil {
		return false
	}
	if g := s.node.Local(p.group); g == nil || !g.Leads() {
		return false
	}
	begun := &begun{command: p.command, reply: reply}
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

// begun is a command whose caller is answered when its outcome is known.
type begun struct {
	command stream.Command
	reply   Reply
}

// Outcome implements group.Reply.
func (b *begun) Outcome(r stream.Result, err error) { b.reply.Answer(encodeOutcome(&r, err)) }

// Send implements group.Reply.
func (b *begun) Send() { b.reply.Send() }
