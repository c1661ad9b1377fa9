package node

import (
	"context"
	"time"

	"ursula/core/replication/forward"
	"ursula/core/store/page"
	"ursula/core/stream"
)

const (
	// keptBytes is how far one call tells where a stream's cold bytes are.
	keptBytes = 256 << 20
	// keptTime is how long that is used. The call also holds the stream (lease.go).
	keptTime = 10 * time.Second
	// maxKept bounds the spans of such an answer.
	maxKept = 1 << 10
)

// keptPlans are what one reader knows of cold bytes in groups without a replica here, so that it needs
// no call for each piece. It belongs to one goroutine.
type keptPlans map[uint64]*keptPlan // by incarnation

// keptPlan says where the first bytes of [from, to) are. What follows them is asked for.
type keptPlan struct {
	from, to uint64
	spans    []stream.Span
	at       time.Time
}

// plan returns a plan of a whole range, or none if not all of it is known to be cold.
func (k keptPlans) plan(ctx context.Context, p planner, g *nodeGroup, r *page.Range) []stream.Span {
	known := k[r.ID]
	if r.Ahead {
		return known.cut(r.From, r.To)
	}
	if known == nil || r.Again || r.From < known.from || r.From >= known.to || time.Since(known.at) > keptTime {
		known = &keptPlan{from: r.From, to: r.From + keptBytes, at: time.Now()}
		plan, err := g.remote.Plan(ctx, &forward.Query{
			Name: r.Name, ID: r.ID, From: stream.Offset{Position: r.From}, Max: keptBytes, Renew: r.ID == p.reader, Cold: true,
		})
		if err != nil {
			return nil // the query for the range itself will tell
		}
		if known.spans = plan.Spans; len(plan.Spans) == maxKept {
			known.to = plan.To
		}
		k[r.ID] = known
	}
	if spans := known.cut(r.From, r.To); len(spans) > 0 && spans[len(spans)-1].To == r.To {
		return spans
	}
	return nil
}

// cut returns the spans of [from, to), as far as they are known.
func (k *keptPlan) cut(from, to uint64) (spans []stream.Span) {
	if k == nil {
		return nil
	}
	for _, s := range k.spans {
		if s.To <= from || s.From >= to {
			continue
		}
		if skipped := max(s.From, from) - s.From; s.Cold != nil && skipped > 0 {
			s.Cold = &stream.Cold{Object: s.Cold.Object, Offset: s.Cold.Offset + skipped}
		}
		s.From, s.To = max(s.From, from), min(s.To, to)
		spans = append(spans, s)
	}
	return spans
}

// fromMemory is how much a reader elsewhere gets from this node's memory although it is in cold objects, too.
const fromMemory = 1 << 20

// planCold plans the bytes from q.From on that are in cold objects. If few are left to read, those in memory are
// left out: that is faster.
func (g *nodeGroup) planCold(q *forward.Query) (plan stream.Plan, err error) {
	from := q.From.Position
	g.engine.Replica().View(func(m *stream.Machine) {
		plan, err = m.ColdPlan(q.Name, q.ID, from, from+q.Max)
		if err == nil && plan.Info.Tail-from <= fromMemory {
			plan, err = m.InheritedPlan(q.Name, q.ID, from, from+q.Max)
		}
	})
	spans := plan.Spans[:min(len(plan.Spans), maxKept)]
	if n := len(spans); n > 0 && spans[n-1].Hot != nil {
		spans = spans[:n-1]
	}
	return stream.Plan{From: from, Spans: spans}, err
}
