package forward

import (
	"context"
	"encoding/binary"
	"errors"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"ursula/core/base/buggify"
	"ursula/core/base/invariants"
	"ursula/core/base/rpc"

	"ursula/core/replication/group"
)

// ReadIndex sends read-index requests to other nodes. Leaders and followers send the same request,
// for different purposes:
//   - A leader sends it to another voter, to confirm that the voter knows of no later term.
//   - A follower sends it to the leader, to get the read index. It then waits until its replica has
//     applied that index.
//
// All reads that wait for the same node share its next call, with one request for each group.
// Methods may be called concurrently.
type ReadIndex struct {
	node  Node
	calls rpc.Caller

	count ReadIndexStats

	mu    sync.RWMutex
	peers map[queueKey]*requestQueue
}

// NewReadIndex returns a ReadIndex that sends requests for the groups of node n.
func NewReadIndex(n Node, calls rpc.Caller) *ReadIndex {
	return &ReadIndex{node: n, calls: calls, peers: make(map[queueKey]*requestQueue)}
}

// queueKey identifies a queue of requests to one node. There are up to two queues per node:
//   - If vote is false, this is the ordinary queue.
//   - If vote is true, the queue carries only the requests by which this node confirms its
//     leadership for a follower, or in groups with more than three voters. verifyQueue explains why
//     these need their own queue.
type queueKey struct {
	peer string
	vote bool
}

func (r *ReadIndex) queueFor(to queueKey) *requestQueue {
	r.mu.RLock()
	a := r.peers[to]
	r.mu.RUnlock()
	if a != nil {
		return a
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if a = r.peers[to]; a == nil {
		a = newRequestQueue(r, to.peer)
		r.peers[to] = a
	}
	return a
}

// ask queues a read-index request for the group id. The request is sent with the next batch of the
// queue "to".
func (r *ReadIndex) ask(to queueKey, id uint32) pending { return r.queueFor(to).ask(id) }

// ReadIndex answers rpc.ReadIndex, which carries requests for one or more groups. For a group that
// this node leads, the response is immediate if this node and the sender make up a majority.
// Otherwise this node first asks other voters to confirm its leadership. The confirmations for
// different groups run concurrently.
func (s *Server) ReadIndex(ctx context.Context, from string, payload []byte) ([]byte, error) {
	if len(payload)%requestBytes != 0 {
		return nil, errWire
	}
	answers, open := s.answerLocally(from, payload)
	buggify.Delay("forward: between the local answers and asking further voters")
	var asked sync.WaitGroup
	for _, i := range open {
		asked.Go(func() { s.answerWithQuorum(ctx, from, payload[i*requestBytes:], answers[i*responseBytes:]) })
	}
	asked.Wait()
	return answers, nil
}

// ReadIndexPromptly is the non-blocking form of ReadIndex. ok is false if, for any request, this
// node would first have to ask other voters to confirm its leadership.
func (s *Server) ReadIndexPromptly(from string, payload []byte) (answers []byte, ok bool) {
	if len(payload)%requestBytes != 0 {
		return nil, false
	}
	answers, open := s.answerLocally(from, payload)
	return answers, len(open) == 0
}

// answerLocally answers the requests from local state. needQuorum lists the indexes of the requests
// that also need a confirmation from further voters.
func (s *Server) answerLocally(from string, payload []byte) (answers []byte, needQuorum []int) {
	answers = make([]byte, len(payload)/requestBytes*responseBytes)
	for i := range len(payload) / requestBytes {
		q := decodeRequest(payload[i*requestBytes:])
		g := s.node.Local(q.group)
		if g == nil {
			continue // the zero response confirms nothing
		}
		a := response{agrees: g.CurrentTerm() <= q.term}
		if p, ok := g.TryReadIndex(from, q.term); ok {
			a.leads, a.at, a.clock = true, p, s.node.Clock()
		} else if g.Leads() {
			needQuorum = append(needQuorum, i)
		}
		a.encode(answers[i*responseBytes:])
	}
	return answers, needQuorum
}

// answerWithQuorum completes the response to a request that answerLocally could not answer fully.
// It asks further voters to confirm this node's leadership. If they confirm it, answerWithQuorum
// writes the read index into encodedResponse.
func (s *Server) answerWithQuorum(ctx context.Context, from string, encodedRequest, encodedResponse []byte) {
	q, a := decodeRequest(encodedRequest), decodeResponse(encodedResponse)
	g := s.node.Local(q.group)
	if g == nil {
		return
	}
	if p, err := g.ReadIndex(context.WithValue(ctx, forFollower{}, true), from, q.term); err == nil {
		a.leads, a.at, a.clock = true, p, s.node.Clock()
		a.encode(encodedResponse)
	}
}

// request is a read-index request about one group. It carries the newest term that the sender knows
// of, which proves that the sender has not voted in a later term. A receiver that leads in the
// request's term can therefore count the sender towards the majority that confirms the leadership.
type request struct {
	group uint32
	term  uint64
}

const requestBytes = 12

func decodeRequest(b []byte) request {
	return request{group: binary.LittleEndian.Uint32(b), term: binary.LittleEndian.Uint64(b[4:])}
}

// response is a node's reply to a read-index request. The zero value confirms nothing.
type response struct {
	agrees bool // the node knows of no later term than the request's
	leads  bool // the node leads, and at is the read index, covering all commits before the request
	at     group.Position
	clock  int64 // Unix milliseconds
}

// responseBytes is the size of an encoded response: flags, a group.Position, and the responder's
// time.
const responseBytes = 1 + positionBytes + 8

const (
	flagAgrees = 1 << iota
	flagLeads
)

func (a response) encode(b []byte) {
	b[0] = 0
	if a.agrees {
		b[0] |= flagAgrees
	}
	if a.leads {
		b[0] |= flagLeads
	}
	appendPosition(b[:1], a.at)
	binary.LittleEndian.PutUint64(b[1+positionBytes:], uint64(a.clock))
}

func decodeResponse(b []byte) response {
	return response{
		agrees: b[0]&flagAgrees != 0, leads: b[0]&flagLeads != 0,
		at: decodePosition(b[1:]), clock: int64(binary.LittleEndian.Uint64(b[1+positionBytes:])),
	}
}

// requestQueue batches the read-index requests to one node. One batch is in flight while the next
// one fills.
type requestQueue struct {
	*ReadIndex
	peer       string
	created    time.Time
	avoidUntil atomic.Int64 // Verify prefers other nodes until this many nanoseconds after created

	mu        sync.Mutex
	next      *batch // nil while no request waits
	busy      bool
	lastSize  int       // number of groups in the last batch
	lastLate  time.Time // when a call last ended late, or failed
	probation int       // calls that must end in time before the node is no longer avoided
	callWatch
}

// batch is a set of read-index requests that are sent in one call.
//
// A new request never joins a batch that is already in flight. The peer may have computed its
// response to that batch before the new read began. A read that used this response could miss a
// write that was committed in between.
type batch struct {
	silentSince time.Time // callWatch.silentSince at creation; zero if the peer was responding
	groups      []uint32
	indexOf     map[uint32]int // maps a group id to its index in groups
	// doneOrLate is closed as soon as the call has ended or is late. A call is late once it has
	// taken longer than hedgeDelay. Having one channel for both events lets a reader wait with a
	// plain receive in the common case, which is cheaper than a select.
	doneOrLate chan struct{}
	late       bool          // doneOrLate was closed because the call is late
	done       chan struct{} // closed when the call is done, and the fields below are final
	// terms holds the term that was sent with each group's request, which is this node's current
	// term in that group. The peer takes it as proof that this node has not voted in a later term.
	// A term that was looked up before a client's read began proves nothing for that read. So the
	// terms are looked up when the call begins, after the last read has joined the batch.
	terms   []uint64
	answer  []byte // nil if the call failed
	refusal error  // set if it failed because the peer was busy
}

func newRequestQueue(r *ReadIndex, peer string) *requestQueue {
	b := &requestQueue{ReadIndex: r, peer: peer, created: time.Now()}
	b.callWatch.ctx, b.callWatch.cancel = context.WithCancel(context.Background())
	return b
}

func (b *requestQueue) ask(id uint32) pending {
	b.count.Requests.Add(1)
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.next == nil {
		b.next = &batch{
			silentSince: b.silentSince, groups: make([]uint32, 0, b.lastSize), indexOf: make(map[uint32]int, b.lastSize),
			doneOrLate: make(chan struct{}), done: make(chan struct{}),
		}
		if b.slow {
			b.next.markLate()
		}
	}
	c := b.next
	invariants.Check(c != b.current, "no request joins a batch in flight")
	index, asked := c.indexOf[id]
	if !asked {
		index = len(c.groups)
		c.indexOf[id] = index
		c.groups = append(c.groups, id)
	}
	if !b.busy {
		b.busy = true
		go b.run()
	}
	return pending{c, index}
}

// run sends batches until no request waits. It yields the processor before each batch, so that
// reads which are about to begin can join the batch.
func (b *requestQueue) run() {
	for {
		runtime.Gosched()
		c, ctx := b.begin()
		if c == nil {
			return
		}
		b.count.Calls.Add(1)
		buggify.Delay("forward: between closing a batch and reading its terms")
		payload := b.encode(c)
		buggify.Delay("forward: between reading the terms of a batch and sending it")
		response, err := b.calls.Call(ctx, b.peer, rpc.ReadIndex, payload)
		if err == nil && len(response) == len(c.groups)*responseBytes {
			c.answer = response
		}
		if errors.Is(err, rpc.ErrBusy) {
			c.refusal = callError(err)
		}
		b.finish(c)
	}
}

// begin dequeues the next batch, and returns it with the context for its call. It returns nil if no
// request is waiting.
func (b *requestQueue) begin() (*batch, context.Context) {
	b.mu.Lock()
	defer b.mu.Unlock()
	invariants.Check(b.current == nil, "a queue has one call in flight")
	c := b.next
	b.next, b.busy = nil, c != nil
	if c == nil {
		b.silentSince = time.Time{}
		return nil, nil
	}
	return c, b.startWatch(c)
}

// finish wakes the readers that wait for a batch.
func (b *requestQueue) finish(c *batch) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.current, b.lastSize = nil, len(c.groups)
	if c.answer != nil {
		b.silentSince = time.Time{}
	}
	b.recordPunctuality(c.answer != nil && !b.slow)
	close(c.done)
	if !c.late {
		close(c.doneOrLate)
	}
	if b.slow {
		// A slow call leaves the timer set for callTimeout, but the next call needs it at
		// hedgeDelay.
		b.stopTimer()
	}
}

// avoidDuration is how long Verify prefers other nodes over one that did not respond in time,
// unless it responds in time meanwhile. Each new try of a slow node delays some reads by
// hedgeDelay.
const avoidDuration = 10 * time.Second

// probationCalls is how many timely responses end the avoidance of a node that was late repeatedly.
// One would not do: a node that is paused on and off answers the call after a late one at once.
const probationCalls = 8

// recordPunctuality records how a call has ended. The caller holds b.mu.
func (b *requestQueue) recordPunctuality(inTime bool) {
	if inTime {
		b.probation = max(0, b.probation-1)
		if b.probation == 0 {
			b.avoidUntil.Store(0)
		}
		return
	}
	b.probation = 1
	if time.Since(b.lastLate) < 2*avoidDuration {
		b.probation = probationCalls
	}
	b.lastLate = time.Now()
	b.markSilent()
}

func (b *requestQueue) markSilent() { b.avoidUntil.Store(int64(time.Since(b.created) + avoidDuration)) }

// avoided reports whether the node recently failed to respond in time. Callers with a choice then
// ask another node.
func (b *requestQueue) avoided() bool {
	until := b.avoidUntil.Load()
	return until != 0 && int64(time.Since(b.created)) < until
}

// encode returns the payload for c. It reads this node's current term in each group, and saves it
// in c.terms.
func (b *requestQueue) encode(c *batch) []byte {
	payload := make([]byte, 0, len(c.groups)*requestBytes)
	c.terms = make([]uint64, len(c.groups))
	for i, id := range c.groups {
		if g := b.node.Local(id); g != nil {
			c.terms[i] = g.CurrentTerm()
		}
		payload = binary.LittleEndian.AppendUint32(payload, id)
		payload = binary.LittleEndian.AppendUint64(payload, c.terms[i])
	}
	return payload
}
