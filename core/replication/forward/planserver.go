package forward

import (
	"context"
	"sync"
	"time"

	"ursula/core/base/trace"
	"ursula/core/stream"
)

// togetherTimeout is how long queries of one call wait for each other. The answer to one that takes
// longer is empty, and its reader asks again, alone.
const togetherTimeout = 50 * time.Millisecond

// Plan answers MethodPlan: one query or more, whose readers do not wait for each other for long.
func (s *Server) Plan(ctx context.Context, payload []byte) ([]byte, error) {
	queries, err := decodeQueries(payload)
	if err != nil {
		return nil, err
	}
	return together(ctx, len(queries), func(ctx context.Context, i int) []byte { return s.plan(ctx, &queries[i]) }), nil
}

// together returns the answers to the queries of a call.
func together(ctx context.Context, queries int, answer func(ctx context.Context, i int) []byte) []byte {
	answers := make([][]byte, queries)
	if queries == 1 {
		answers[0] = answer(ctx, 0)
		return joinParts(answers)
	}
	ctx, cancel := context.WithTimeout(ctx, togetherTimeout)
	defer cancel()
	var asked sync.WaitGroup
	for i := range queries {
		asked.Go(func() {
			a := answer(ctx, i)
			if a[0] == statusAnswer || ctx.Err() == nil { // on a busy node it may come late
				answers[i] = a
			}
		})
	}
	asked.Wait()
	return joinParts(answers)
}

// groupQuery is a query about a stream of a group.
type groupQuery struct {
	Query
	group uint32
	trace *trace.Context // nil: not traced
}

func decodeQueries(payload []byte) ([]groupQuery, error) {
	parts, err := cutParts(payload)
	if err != nil || len(parts) == 0 || len(parts) > maxQueries {
		return nil, errWire
	}
	queries := make([]groupQuery, len(parts))
	for i, part := range parts {
		if queries[i], err = decodeQuery(part); err != nil {
			return nil, err
		}
	}
	return queries, nil
}

func (s *Server) plan(ctx context.Context, q *groupQuery) []byte {
	if err := s.has(q.group); err != nil {
		return encodeOutcome(&stream.Result{}, err)
	}
	ctx, span := s.resume(ctx, q.trace, MethodPlan)
	plan, err := s.node.PlanHere(ctx, q.group, &q.Query)
	if unanswered(err) {
		end(span, err)
	} else {
		end(span, nil) // that there is no such stream is an answer
	}
	if err != nil {
		return encodeOutcome(&stream.Result{}, err)
	}
	return stream.AppendPlan([]byte{statusAnswer}, &plan)
}
