package forward

import (
	"context"
	"errors"

	"ursula/core/base/rpc"
	"ursula/core/base/trace"
	"ursula/core/replication/group"
)

// ErrWaits reports that a command was not executed because proposing it might block, for example to
// read the stream's entry from disk. The caller proposes it again from a goroutine that can wait.
var ErrWaits = errors.New("the command cannot be proposed without waiting")

// Reply receives the response to a call. Answer is called first, with the response, and then Send.
// Each is called once, and must not block.
type Reply interface {
	Answer(answer []byte)
	// Send transmits the response, together with other responses that are ready.
	Send()
}

// Begin is the asynchronous form of Propose. It returns at once, and the response is passed to
// reply. Begin takes ownership of payload. In the following cases it does nothing and returns
// false, and the caller must use Propose instead:
//   - This node is not the leader.
//   - The command is malformed or traced.
//   - Proposing the command would block.
func (s *Server) Begin(payload []byte, reply Reply) (ok bool) {
	p, err := decodePropose(payload)
	if err != nil || p.trace != nil || !s.leads(p.group) {
		return false
	}
	begun := &begunOne{Reply: reply, proposals: [1]group.Proposal{{Context: context.Background(), Command: &p.command}}}
	err = s.node.BeginHere(p.group, begun.proposals[:], begun)
	if errors.Is(err, ErrWaits) {
		return false
	}
	if err != nil {
		begun.proposals[0].Err = err
		begun.Done()
		begun.Send()
	}
	return true
}

func (s *Server) leads(id uint32) bool {
	g := s.node.Local(id)
	return g != nil && g.Leads()
}

// begunOne is a call of rpc.Propose in progress.
type begunOne struct {
	Reply
	proposals [1]group.Proposal
}

// Done implements group.Reply.
func (b *begunOne) Done() { b.Answer(encodeOutcome(&b.proposals[0].Result, b.proposals[0].Err)) }

// MaxProposals is the most commands in a call of rpc.ProposeAll.
const MaxProposals = 1024

// BeginAll is Begin for rpc.ProposeAll. If it returns false, no command was executed, and the
// caller must get the response from Server.Answer.
func (s *Server) BeginAll(payload []byte, reply Reply) (ok bool) {
	parts, err := cutParts(payload)
	if err != nil || len(parts) == 0 || len(parts) > MaxProposals {
		return false
	}
	decoded := make([]proposal, len(parts))
	for i, part := range parts {
		if decoded[i], err = decodePropose(part); err != nil || decoded[i].group != decoded[0].group {
			return false
		}
	}
	if !s.leads(decoded[0].group) {
		return false
	}
	begun := &begunAll{Reply: reply, proposals: make([]group.Proposal, len(parts))}
	for i := range decoded {
		ctx, span := s.resume(context.Background(), decoded[i].trace, rpc.Propose)
		p := &begun.proposals[i]
		p.Context, p.Command = ctx, &decoded[i].command
		begun.spans.add(p, span)
	}
	if s.node.BeginHere(decoded[0].group, begun.proposals, begun) != nil {
		begun.spans.end()
		return false
	}
	return true
}

// begunAll is a call of rpc.ProposeAll in progress.
type begunAll struct {
	Reply
	proposals []group.Proposal
	spans     spans
}

// outcomeBytes estimates the encoded size of an append's outcome.
const outcomeBytes = 64

// Done implements group.Reply.
func (b *begunAll) Done() {
	b.spans.end()
	answer := make([]byte, 0, len(b.proposals)*outcomeBytes)
	for i := range b.proposals {
		answer = appendPart(answer, func(dst []byte) []byte {
			if p := &b.proposals[i]; !errors.Is(p.Err, ErrWaits) {
				return appendOutcome(dst, &p.Result, p.Err)
			}
			return dst
		})
	}
	b.Answer(answer)
}

// spans holds the span of each traced proposal in a call.
type spans map[*group.Proposal]trace.Span

func (s *spans) add(p *group.Proposal, span trace.Span) {
	if span == nil {
		return
	}
	if *s == nil {
		*s = make(spans)
	}
	(*s)[p] = span
}

// end ends each span with its proposal's outcome. ErrWaits does not count as a failure.
func (s spans) end() {
	for p, span := range s {
		if errors.Is(p.Err, ErrWaits) {
			endSpan(span, nil)
		} else {
			endSpan(span, p.Err)
		}
	}
}
