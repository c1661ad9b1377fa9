package forward

import (
	"context"
	"encoding/binary"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"ursula/core/base/rpc"

	"ursula/core/replication/group"
)

// ReadIndex sends read-index requests to other nodes. A request asks whether the node knows of a
// later term of a group, which confirms a leader, and if the node leads, how far it is, which a
// follower's replica then catches up to. All reads that wait for the same node share its next call,
// whatever their groups are. A call has each group once. Its methods may be called concurrently.
type ReadIndex struct {
	node  Node
	calls rpc.Caller

	requests, called atomic.Uint64 // requests, and the calls that carried them

	mu    sync.RWMutex
	peers map[queueKey]*requestQueue
}

// NewReadIndex returns the sender of requests about the groups of n.
func NewReadIndex(n Node, calls rpc.Caller) *ReadIndex {
	return &ReadIndex{node: n, calls: calls, peers: make(map[queueKey]*requestQueue)}
}

// queueKey identifies the requests that wait for a node. Leaders' requests have a queue of their own
// where the responses to followers may wait for them.
type queueKey struct {
	peer string
	vote bool
}

// queueFor returns the batches of a queue.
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

// ask puts a request into the next call to a node.
func (r *ReadIndex) ask(to queueKey, id uint32) pending { return r.queueFor(to).ask(id) }

// ReadIndex answers rpc.ReadIndex. Where further voters have to confirm that this node leads, it
// asks them for all groups at the same time.
func (s *Server) ReadIndex(ctx context.Context, from string, payload []byte) ([]byte, error) {
	if len(payload)%requestBytes != 0 {
		return nil, errWire
	}
	answers, open := s.answerLocally(from, payload)
	var asked sync.WaitGroup
	for _, i := range open {
		asked.Go(func() { s.answerWithQuorum(ctx, from, payload[i*requestBytes:], answers[i*responseBytes:]) })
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
	answers, open := s.answerLocally(from, payload)
	return answers, len(open) == 0
}

// answerLocally responds to what needs no other node. open are the places of the requests that need the
// votes of others.
func (s *Server) answerLocally(from string, payload []byte) (answers []byte, open []int) {
	answers = make([]byte, len(payload)/requestBytes*responseBytes)
	for i := range len(payload) / requestBytes {
		q := decodeRequest(payload[i*requestBytes:])
		g := s.node.Local(q.group)
		if g == nil {
			continue // the zero response says nothing
		}
		a := response{agrees: g.CurrentTerm() <= q.term}
		if p, ok := g.TryReadIndex(from, q.term); ok {
			a.leads, a.at, a.clock = true, p, s.node.Clock()
		} else if g.Leads() {
			open = append(open, i)
		}
		a.encode(answers[i*responseBytes:])
	}
	return answers, open
}

// answerWithQuorum completes the response to a request that needs the votes of others.
func (s *Server) answerWithQuorum(ctx context.Context, from string, asked, said []byte) {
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

// request is a read-index request about a group. term is the newest term that the sender knows of:
// the sender has voted in no later one.
type request struct {
	group uint32
	term  uint64
}

const requestBytes = 12

func decodeRequest(b []byte) request {
	return request{group: binary.LittleEndian.Uint32(b), term: binary.LittleEndian.Uint64(b[4:])}
}

// response is what a node says of a group. The zero response says nothing.
type response struct {
	agrees bool // the node knows of no later term than the request's
	leads  bool // it leads; at covers all that was committed before the request
	at     group.Position
	clock  int64 // Unix milliseconds
}

// responseBytes is a byte of flags, a position and a clock.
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

// requestQueue are the requests to one node: one batch is under way, and the next one fills
// meanwhile.
type requestQueue struct {
	*ReadIndex
	peer       string
	created    time.Time
	avoidUntil atomic.Int64 // nanoseconds after born, until which others are asked instead

	mu       sync.Mutex
	next     *batch // nil while no request waits
	busy     bool
	lastSize int // number of groups in the last batch
	callWatch
}

// batch is a call with the requests that waited when it began. A later request needs the next
// batch, because a response says nothing about what happens after it.
type batch struct {
	silentSince time.Time // when the peer ceased to respond, as of the first request; zero if it responds
	groups      []uint32
	indexOf     map[uint32]int // of each group in groups
	// doneOrLate is closed when the call is done or late, whichever comes first. A reader can wait
	// for it without looking at anything else.
	doneOrLate chan struct{}
	late       bool          // soon was closed because the call is late
	done       chan struct{} // closed when the call is done, and what follows does not change any more
	// terms are the newest that this node knew of when the call began, not when a request
	// joined: this node may have voted in between.
	terms  []uint64
	answer []byte // nil for none
}

func newRequestQueue(r *ReadIndex, peer string) *requestQueue {
	b := &requestQueue{ReadIndex: r, peer: peer, created: time.Now()}
	b.callWatch.ctx, b.callWatch.cancel = context.WithCancel(context.Background())
	return b
}

func (b *requestQueue) ask(id uint32) pending {
	b.requests.Add(1)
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
	place, asked := c.indexOf[id]
	if !asked {
		place = len(c.groups)
		c.indexOf[id] = place
		c.groups = append(c.groups, id)
	}
	if !b.busy {
		b.busy = true
		go b.run()
	}
	return pending{c, place}
}

// run sends batches until no request waits. It yields before each one, so that reads which are
// about to begin share it.
func (b *requestQueue) run() {
	for {
		runtime.Gosched()
		c, ctx := b.begin()
		if c == nil {
			return
		}
		b.called.Add(1)
		response, err := b.calls.Call(ctx, b.peer, rpc.ReadIndex, b.encode(c))
		if err == nil && len(response) == len(c.groups)*responseBytes {
			c.answer = response
		}
		b.finish(c)
	}
}

// begin takes the next batch, nil if no request waits.
func (b *requestQueue) begin() (*batch, context.Context) {
	b.mu.Lock()
	defer b.mu.Unlock()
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
		b.avoidUntil.Store(0)
	} else {
		b.markSilent()
	}
	close(c.done)
	if !c.late {
		close(c.doneOrLate)
	}
	if b.slow {
		b.stopTimer() // its deadline is this batch's, not the next one's
	}
}

// avoidDuration is how long others are asked instead of a node that did not respond in time.
const avoidDuration = time.Second

func (b *requestQueue) markSilent() { b.avoidUntil.Store(int64(time.Since(b.created) + avoidDuration)) }

// avoided reports whether the node was silent lately, so that callers with a choice ask another.
func (b *requestQueue) avoided() bool {
	until := b.avoidUntil.Load()
	return until != 0 && int64(time.Since(b.created)) < until
}

// encode notes the terms and encodes the requests.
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
