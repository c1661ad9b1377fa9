package forward

import (
	"context"
	"runtime"
	"sync"
	"time"

	"ursula/core/base/buggify"
	"ursula/core/base/invariants"
	"ursula/core/base/rpc"
	"ursula/core/base/stats"

	"ursula/core/base/trace"
	"ursula/core/stream"
)

// Plans sends queries about streams (see Query) to other nodes in batches. All queries that wait
// for the same node share its next call, whatever their groups are, and identical queries share a
// response. For linearizability, a query is answered only by a call that was sent after the
// client's read began. A call is canceled when the last of its readers gives up. Methods may be
// called concurrently.
type Plans struct {
	calls  rpc.Caller
	method rpc.Method // rpc.Plan, or rpc.List
	lists  *Plans     // a second Plans, which batches the rpc.List calls; nil if method is rpc.List

	count PlanStats

	mu    sync.Mutex
	peers map[string]*planQueue
}

// NewPlans returns a Plans that sends queries through the given Caller.
func NewPlans(calls rpc.Caller) *Plans {
	lists := &Plans{calls: calls, method: rpc.List, peers: make(map[string]*planQueue)}
	return &Plans{calls: calls, method: rpc.Plan, lists: lists, peers: make(map[string]*planQueue)}
}

// ask sends a query to peer, and returns the response, which begins with a status byte. The size
// parameter estimates the data bytes in the response. Other callers may share the returned slice.
// If sentAfter is not zero, ask may reuse the response to an identical query that was sent after
// that time.
func (p *Plans) ask(ctx context.Context, peer string, query []byte, size uint64, sentAfter time.Time) ([]byte, error) {
	p.count.Queries.Add(1)
	q := p.queueFor(peer)
	b, index := q.join(query, size, sentAfter)
	answer, err := q.wait(ctx, b, index)
	if err == nil && len(answer) == 0 {
		return q.wait(ctx, q.retryAlone(b, index), 0)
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

// call sends queries in one call. The returned slice always has one element for each query. After
// an error, all elements are nil.
func (p *Plans) call(ctx context.Context, peer string, queries [][]byte) ([][]byte, error) {
	p.count.Calls.Add(1)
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

// PlanStats counts the queries that a node has sent since it started.
type PlanStats struct {
	Queries stats.Counter
	Calls   stats.Counter // calls that carried the queries
}

// Stats returns the current counts. It may be called at any time.
func (p *Plans) Stats() PlanStats { return stats.Snapshot(&p.count) }

const (
	// A batch normally waits until the previous call to the same node has returned. Once that call
	// has taken planOverlapDelay, the batch is sent anyway, and the two calls overlap.
	planOverlapDelay = 2 * time.Millisecond
	// planTimeout is the longest wait for the response to a batch of queries. A healthy node
	// responds sooner, even if it must first wait for an election.
	planTimeout = 15 * time.Second
	// planBytes limits the size of a batch. A batch is full once its queries together request this
	// many bytes of stream data. The query that fills the batch may take the total above the limit.
	planBytes = 1 << 20
	// maxQueries limits the number of queries in a call.
	maxQueries = 1 << 10
	// planYields limits how often planQueue.gather calls runtime.Gosched to let more queries join a
	// batch.
	planYields = 16
)

// planQueue batches the queries to one node.
type planQueue struct {
	*Plans
	peer string

	mu     sync.Mutex
	next   *planBatch // the batch that accepts new queries; nil while none waits
	active *planBatch // the batch being gathered or in flight, or nil; later batches wait for it
	last   *planBatch // the batch sent last, whose responses (about planBytes) join may reuse
}

// planBatch is a set of queries that are sent in one call.
type planBatch struct {
	queries [][]byte
	indexOf map[string]int // maps an encoded query to its index in queries
	joined  int            // number of queries added, including duplicates
	bytes   uint64         // total bytes that the queries request
	began   time.Time      // set just before the call; the fields above are final from then on

	done    chan struct{} // closed when the call has ended, and answers and err are final
	answers [][]byte      // an empty response means that the query must be resent in its own call
	err     error

	// The rest is guarded by planQueue.mu.
	retries map[int]*planBatch // calls that resend single queries, by index
	readers int                // waiting readers; at 0 the batch is abandoned and no query may join
	cancel  context.CancelFunc // cancels the call; nil until the call is sent
}

// join adds a query to the next batch, and returns that batch and the query's index in it.
//
// If sentAfter is not zero, join first tries to reuse the batch that was sent last. It can do so if
// that batch was sent after sentAfter and contains an identical query. join then adds nothing, and
// returns that batch instead.
func (q *planQueue) join(query []byte, size uint64, sentAfter time.Time) (b *planBatch, index int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if !sentAfter.IsZero() && q.last != nil && q.last.readers > 0 && q.last.began.After(sentAfter) {
		if index, asked := q.last.indexOf[string(query)]; asked {
			q.last.readers++
			return q.last, index
		}
	}
	if q.next == nil {
		q.next = &planBatch{indexOf: make(map[string]int), done: make(chan struct{})}
	}
	b = q.next
	invariants.Check(b.began.IsZero(), "no query joins a call that has begun")
	index = b.add(query, size)
	if b.bytes >= planBytes || len(b.queries) == maxQueries {
		q.next = nil
	}
	switch {
	case q.active == nil:
		q.active = b
		go q.send(b)
	case q.next == nil && q.active != b: // a full batch is sent without waiting for the active one
		go q.send(b)
	}
	return b, index
}

func (b *planBatch) add(query []byte, size uint64) (index int) {
	b.joined++
	b.readers++
	index, asked := b.indexOf[string(query)]
	if !asked {
		index = len(b.queries)
		b.indexOf[string(query)] = index
		b.queries = append(b.queries, query)
		b.bytes += size
	}
	return index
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
	q.mu.Lock()
	b.cancel = cancel
	abandoned := b.readers == 0
	q.mu.Unlock()
	if abandoned {
		return
	}
	buggify.Delay("forward: between closing a batch of queries and sending it")
	b.answers, b.err = q.call(ctx, q.peer, b.queries)
	buggify.Delay("forward: between the response to queries and waking their readers")
	close(b.done)
}

// wait returns the answer to a query. Each reader of b calls it once.
func (q *planQueue) wait(ctx context.Context, b *planBatch, index int) ([]byte, error) {
	select {
	case <-b.done:
		return b.answers[index], b.err
	case <-ctx.Done():
		q.leave(b)
		return nil, context.Cause(ctx)
	}
}

// leave records that a reader has given up on b. After the last one, the call is canceled or never
// sent.
func (q *planQueue) leave(b *planBatch) {
	q.mu.Lock()
	defer q.mu.Unlock()
	b.readers--
	if b.readers > 0 {
		return
	}
	if q.next == b {
		q.next = nil
	}
	if b.cancel != nil {
		b.cancel()
	}
}

// retryAlone resends the query at index in b in a call of its own, because the server found it too
// slow (see sharedCallTimeout).
//
// It returns a new batch with only that query. Several callers may share the query, and each of
// them calls retryAlone. Only the first call resends it, and all calls return the same batch,
// unless that was abandoned.
func (q *planQueue) retryAlone(b *planBatch, index int) *planBatch {
	q.mu.Lock()
	defer q.mu.Unlock()
	a := b.retries[index]
	if a == nil || a.readers == 0 {
		a = &planBatch{queries: b.queries[index : index+1], done: make(chan struct{})}
		if b.retries == nil {
			b.retries = make(map[int]*planBatch)
		}
		b.retries[index] = a
		go q.execute(a)
	}
	a.readers++
	return a
}

// gather lets more queries join the batch b, and then closes b to new queries. It yields the
// processor for as long as queries keep joining, up to planYields times. One event often wakes many
// readers, and this lets all of them share one call.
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

// sendNext starts sending the batch that is queued behind b, if there is one. It can be called
// twice for the same b: when b's call returns, and when that call has taken planOverlapDelay.
// Whichever comes second does nothing, because b is no longer q.active by then.
func (q *planQueue) sendNext(b *planBatch) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.active != b {
		return
	}
	q.active = q.next
	if q.next != nil {
		go q.send(q.next)
	}
}

// sharedCallTimeout limits how long a slow query may delay the other queries of the same call.
// After this time, the server gives the slow query an empty response. The sending node then resends
// that query in a separate call.
const sharedCallTimeout = 50 * time.Millisecond

// Plan answers rpc.Plan, which carries one or more queries. A slow query delays the others by
// sharedCallTimeout at most.
func (s *Server) Plan(ctx context.Context, payload []byte) ([]byte, error) {
	queries, err := decodeQueries(payload)
	if err != nil {
		return nil, err
	}
	return answerAll(ctx, len(queries), func(ctx context.Context, i int) []byte { return s.plan(ctx, &queries[i]) }), nil
}

// answerAll runs the queries of a call concurrently, and returns their joined responses.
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
			if a[0] == statusAnswer || ctx.Err() == nil {
				// Keep a successful response even after the timeout.
				answers[i] = a
			}
		})
	}
	asked.Wait()
	return joinParts(answers)
}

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
		endSpan(span, nil) // a refusal, such as for a missing stream, does not fail the span
	}
	if err != nil {
		return encodeOutcome(&stream.Result{}, err)
	}
	return stream.AppendPlan([]byte{statusAnswer}, &plan)
}
