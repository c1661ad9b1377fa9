package forward

import (
	"context"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"ursula/core/base/rpc"

	"ursula/core/base/trace"
	"ursula/core/stream"
)

// Plans sends queries to other nodes. All queries that wait for the same node share its next call,
// whatever their groups are, and equal ones share an answer. A query never gets the answer to a call
// that began before its reader began to wait. Methods may be called concurrently.
type Plans struct {
	calls  rpc.Caller
	method rpc.Method // rpc.Plan, or rpc.List
	lists  *Plans     // those of the other method; nil there

	queries, called atomic.Uint64

	mu    sync.Mutex
	peers map[string]*planQueue
}

// NewPlans returns the sender of a node's queries.
func NewPlans(calls rpc.Caller) *Plans {
	lists := &Plans{calls: calls, method: rpc.List, peers: make(map[string]*planQueue)}
	return &Plans{calls: calls, method: rpc.Plan, lists: lists, peers: make(map[string]*planQueue)}
}

// ask returns the answer of a node, which begins with a status, to a query for size bytes. Others may
// have the answer, too. With since, it may be one to a call that began after that.
func (p *Plans) ask(ctx context.Context, peer string, query []byte, size uint64, since time.Time) ([]byte, error) {
	p.queries.Add(1)
	q := p.queueFor(peer)
	b, place := q.join(query, size, since)
	answer, err := b.wait(ctx, place)
	if err == nil && len(answer) == 0 {
		return q.retryAlone(b, place).wait(ctx, 0)
	}
	return answer, err
}

func (p *Plans) queueFor(peer string) *planQueue {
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

const (
	// planOverlapDelay is how long the next call to a node waits for the answer to the one before.
	planOverlapDelay = 2 * time.Millisecond
	// planTimeout bounds a call. A node answers earlier, also when it waits for an election.
	planTimeout = 15 * time.Second
	// planBytes is how many bytes the queries of a call ask for, beside the last one.
	planBytes = 1 << 20
	// maxQueries bounds the queries of a call.
	maxQueries = 1 << 10
	// planYields is how often a call lets others join, at most.
	planYields = 16
)

// planQueue are the queries to one node.
type planQueue struct {
	*Plans
	peer string

	mu     sync.Mutex
	next   *planBatch // takes queries; nil while none waits
	active *planBatch // that next waits for, or next itself while it is about to leave; nil for none
	last   *planBatch // that has left; its answers, about planBytes, are kept for those who come late
}

// planBatch is a call with the queries that waited when it began.
type planBatch struct {
	queries [][]byte
	indexOf map[string]int // of each query in queries
	joined  int            // queries, and those that equal them
	bytes   uint64         // that the queries ask for
	began   time.Time      // before the call; what is above does not change any more

	done    chan struct{} // closed when the call is over, and what follows does not change any more
	answers [][]byte      // an empty one: ask again, alone
	err     error

	retries map[int]*planBatch // calls that ask again; belongs to the queue's lock
}

// join puts a query into the next call, or finds it in the last one if that began after since.
func (q *planQueue) join(query []byte, size uint64, since time.Time) (b *planBatch, place int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if !since.IsZero() && q.last != nil && q.last.began.After(since) {
		if place, asked := q.last.indexOf[string(query)]; asked {
			return q.last, place
		}
	}
	if q.next == nil {
		q.next = &planBatch{indexOf: make(map[string]int), done: make(chan struct{})}
	}
	b = q.next
	place = b.add(query, size)
	if b.bytes >= planBytes || len(b.queries) == maxQueries {
		q.next = nil
	}
	switch {
	case q.active == nil:
		q.active = b
		go q.send(b)
	case q.next == nil && q.active != b: // a full one waits for nobody
		go q.send(b)
	}
	return b, place
}

func (b *planBatch) add(query []byte, size uint64) (place int) {
	b.joined++
	place, asked := b.indexOf[string(query)]
	if !asked {
		place = len(b.queries)
		b.indexOf[string(query)] = place
		b.queries = append(b.queries, query)
		b.bytes += size
	}
	return place
}

func (q *planQueue) send(b *planBatch) {
	q.gather(b)
	late := time.AfterFunc(planOverlapDelay, func() { q.sendNext(b) })
	defer late.Stop()
	q.execute(b)
	q.sendNext(b)
}

func (q *planQueue) execute(b *planBatch) {
	ctx, cancel := context.WithTimeout(context.Background(), planTimeout)
	defer cancel()
	b.answers, b.err = q.call(ctx, q.peer, b.queries)
	close(b.done)
}

// wait returns the answer to a query.
func (b *planBatch) wait(ctx context.Context, place int) ([]byte, error) {
	select {
	case <-b.done:
		return b.answers[place], b.err
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// retryAlone returns the call that repeats a query of b which has no answer, alone, for all its readers.
func (q *planQueue) retryAlone(b *planBatch, place int) *planBatch {
	q.mu.Lock()
	defer q.mu.Unlock()
	a := b.retries[place]
	if a == nil {
		a = &planBatch{queries: b.queries[place : place+1], done: make(chan struct{})}
		if b.retries == nil {
			b.retries = make(map[int]*planBatch)
		}
		b.retries[place] = a
		go q.execute(a)
	}
	return a
}

// gather yields for as long as queries join, so that all readers whom one event has woken share the
// call. Nobody joins after it.
func (q *planQueue) gather(b *planBatch) {
	for range planYields {
		before := q.size(b)
		runtime.Gosched()
		if q.size(b) == before {
			break
		}
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.next == b {
		q.next = nil
	}
	b.began, q.last = time.Now(), b
}

func (q *planQueue) size(b *planBatch) int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return b.joined
}

// sendNext gives the turn to the next batch, if b has it.
func (q *planQueue) sendNext(b *planBatch) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.active != b {
		return
	}
	if q.active = q.next; q.next != nil {
		go q.send(q.next)
	}
}

// sharedCallTimeout is how long queries of one call wait for each other. The answer to one that takes
// longer is empty, and its reader asks again, alone.
const sharedCallTimeout = 50 * time.Millisecond

// Plan answers rpc.Plan: one query or more, whose readers do not wait for each other for long.
func (s *Server) Plan(ctx context.Context, payload []byte) ([]byte, error) {
	queries, err := decodeQueries(payload)
	if err != nil {
		return nil, err
	}
	return answerAll(ctx, len(queries), func(ctx context.Context, i int) []byte { return s.plan(ctx, &queries[i]) }), nil
}

// answerAll returns the answers to the queries of a call.
func answerAll(ctx context.Context, queries int, answer func(ctx context.Context, i int) []byte) []byte {
	answers := make([][]byte, queries)
	if queries == 1 {
		answers[0] = answer(ctx, 0)
		return joinParts(answers)
	}
	ctx, cancel := context.WithTimeout(ctx, sharedCallTimeout)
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
	ctx, span := s.resume(ctx, q.trace, rpc.Plan)
	plan, err := s.node.PlanHere(ctx, q.group, &q.Query)
	if unanswered(err) {
		endSpan(span, err)
	} else {
		endSpan(span, nil) // that there is no such stream is an answer
	}
	if err != nil {
		return encodeOutcome(&stream.Result{}, err)
	}
	return stream.AppendPlan([]byte{statusAnswer}, &plan)
}
