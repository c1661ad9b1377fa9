package forward

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// Plans sends queries to other nodes. All queries that wait for the same node share its next call,
// whatever their groups are, and equal ones share an answer. A query never gets the answer to a call
// that began before its reader began to wait. Methods may be called concurrently.
type Plans struct {
	calls  Caller
	method Method // MethodPlan, or MethodList
	lists  *Plans // those of the other method; nil there

	queries, called atomic.Uint64

	mu    sync.Mutex
	peers map[string]*planQueue
}

// NewPlans returns the sender of a node's queries.
func NewPlans(calls Caller) *Plans {
	lists := &Plans{calls: calls, method: MethodList, peers: make(map[string]*planQueue)}
	return &Plans{calls: calls, method: MethodPlan, lists: lists, peers: make(map[string]*planQueue)}
}

// ask returns the answer of a node, which begins with a status, to a query for size bytes. Others may
// have the answer, too. With since, it may be one to a call that began after that.
func (p *Plans) ask(ctx context.Context, peer string, query []byte, size uint64, since time.Time) ([]byte, error) {
	p.queries.Add(1)
	q := p.to(peer)
	b, place := q.join(query, size, since)
	answer, err := b.wait(ctx, place)
	if err == nil && len(answer) == 0 {
		return q.again(b, place).wait(ctx, 0)
	}
	return answer, err
}

func (p *Plans) to(peer string) *planQueue {
	p.mu.Lock()
	defer p.mu.Unlock()
	q := p.peers[peer]
	if q == nil {
		q = &planQueue{Plans: p, peer: peer}
		p.peers[peer] = q
	}
	return q
}

// call returns the answers to queries: as many, also after an error.
func (p *Plans) call(ctx context.Context, peer string, queries [][]byte) ([][]byte, error) {
	p.called.Add(1)
	answer, err := p.calls.Call(ctx, peer, p.method, joinParts(queries))
	if err == nil {
		var answers [][]byte
		if answers, err = cutParts(answer); err == nil && len(answers) == len(queries) {
			return answers, nil
		}
		err = errWire
	}
	return make([][]byte, len(queries)), err
}

// PlanStats count the queries that a node has sent since the start.
type PlanStats struct {
	Queries uint64
	Calls   uint64 // that carried them
}

// Stats may be called at any time.
func (p *Plans) Stats() PlanStats {
	return PlanStats{Queries: p.queries.Load(), Calls: p.called.Load()}
}
