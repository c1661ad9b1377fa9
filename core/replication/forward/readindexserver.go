package forward

import (
	"context"
	"sync"
)

// ReadIndex answers MethodReadIndex. Where further voters have to confirm that this node leads, it
// asks them for all groups at the same time.
func (s *Server) ReadIndex(ctx context.Context, from string, payload []byte) ([]byte, error) {
	if len(payload)%requestBytes != 0 {
		return nil, errWire
	}
	answers, open := s.judge(from, payload)
	var asked sync.WaitGroup
	for _, i := range open {
		asked.Go(func() { s.prove(ctx, from, payload[i*requestBytes:], answers[i*responseBytes:]) })
	}
	asked.Wait()
	return answers, nil
}

// ReadIndexPromptly is ReadIndex if the sender's vote is enough for every response, which ok reports.
// It does not wait.
func (s *Server) ReadIndexPromptly(from string, payload []byte) (answers []byte, ok bool) {
	if len(payload)%requestBytes != 0 {
		return nil, false
	}
	answers, open := s.judge(from, payload)
	return answers, len(open) == 0
}

// judge responds to what needs no other node. open are the places of the requests that need the
// votes of others.
func (s *Server) judge(from string, payload []byte) (answers []byte, open []int) {
	answers = make([]byte, len(payload)/requestBytes*responseBytes)
	for i := range len(payload) / requestBytes {
		q := decodeRequest(payload[i*requestBytes:])
		g := s.node.Local(q.group)
		if g == nil {
			continue // the zero response says nothing
		}
		a := response{agrees: g.CurrentTerm() <= q.term}
		if p, ok := g.Witnessed(from, q.term); ok {
			a.leads, a.at, a.clock = true, p, s.node.Clock()
		} else if g.Leads() {
			open = append(open, i)
		}
		a.encode(answers[i*responseBytes:])
	}
	return answers, open
}

// prove completes the response to a request that needs the votes of others.
func (s *Server) prove(ctx context.Context, from string, asked, said []byte) {
	q, a := decodeRequest(asked), decodeResponse(said)
	g := s.node.Local(q.group)
	if g == nil {
		return
	}
	if p, err := g.ReadIndex(ctx, from, q.term); err == nil {
		a.leads, a.at, a.clock = true, p, s.node.Clock()
		a.encode(said)
	}
}
