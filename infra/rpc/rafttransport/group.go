package rafttransport

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// maxInflight limits the unanswered requests of a pipeline. A group's queue holds those of two
// pipelines: the old leader's and the new one's.
const (
	maxInflight = 32
	groupQueue  = 2 * maxInflight
)

// Group is the raft.Transport of one group. A server's id and its address are its node id.
type Group struct {
	t         *Transport
	id        uint32
	consumer  chan raft.RPC
	pending   chan pendingRPC       // requests passed to Raft's main loop, in the order of consumer
	responses chan raft.RPCResponse // responses to the pending requests, in their order
	done      chan struct{}         // closed by Close
	answered  chan struct{}         // closed when all of them are answered

	heartbeat atomic.Pointer[func(raft.RPC)]
	check     atomic.Pointer[func() error]
	revise    atomic.Pointer[func(any) any] // see ReviseRequests
	// term is the term in which the main loop last followed or voted; 0 while it may be a
	// candidate.
	term atomic.Uint64

	mu     sync.Mutex // serializes sends on pending and consumer
	closed bool
	// waitingSince is when the main loop last answered a request, or got one while it had none; in
	// nanoseconds since created.
	waitingSince atomic.Int64
	created      time.Time

	connWaiters connWaiters
	late        sync.Map // set of followers whose last answer took longer than lateAnswer
	source      entrySource
	active      context.Context // ends with Quit
	quit        context.CancelFunc

	pipelinesMu sync.Mutex
	pipelines   []*pipeline // open ones; copy on write
}

var (
	_ raft.Transport   = (*Group)(nil)
	_ raft.WithPreVote = (*Group)(nil)
	_ raft.WithClose   = (*Group)(nil)
)

// Group returns the transport of a group: the same one until that is closed. The node refuses
// requests for other groups.
func (t *Transport) Group(id uint32) *Group {
	t.mu.Lock()
	defer t.mu.Unlock()
	if g := t.groups[id]; g != nil {
		return g
	}
	g := &Group{
		t:         t,
		id:        id,
		created:   time.Now(),
		consumer:  make(chan raft.RPC, groupQueue),
		pending:   make(chan pendingRPC, groupQueue),
		responses: make(chan raft.RPCResponse, groupQueue),
		done:      make(chan struct{}),
		answered:  make(chan struct{}),
	}
	g.source = wholeEntries()
	g.active, g.quit = context.WithCancel(context.Background())
	if t.closed {
		g.closed = true
		close(g.done)
		close(g.answered)
		return g
	}
	t.groups[id] = g
	t.done.Go(g.answer)
	return g
}

// Close implements raft.WithClose. It refuses the requests that Raft has not answered.
func (g *Group) Close() error {
	g.mu.Lock()
	already := g.closed
	g.closed = true
	g.mu.Unlock()
	if !already {
		g.t.forget(g)
		close(g.done)
	}
	<-g.answered
	return nil
}

func (t *Transport) forget(g *Group) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.groups[g.id] == g {
		delete(t.groups, g.id)
	}
}

// Consumer implements raft.Transport.
func (g *Group) Consumer() <-chan raft.RPC { return g.consumer }

// Inject passes a local request to Raft. It does not block, and returns false if the queue is full.
func (g *Group) Inject(rpc raft.RPC) bool {
	select {
	case g.consumer <- rpc:
		return true
	default:
		return false
	}
}

// CheckResponses has the group call check before it sends a response of Raft's main loop. If
// check fails, the peer gets its error instead. check may wait for the disk.
func (g *Group) CheckResponses(check func() error) { g.check.Store(&check) }

// ReviseRequests has the group pass each request of a peer through revise before Raft gets it,
// except heartbeats and snapshots.
func (g *Group) ReviseRequests(revise func(request any) any) { g.revise.Store(&revise) }

// checked returns the response that may be sent in place of r.
func (g *Group) checked(r raft.RPCResponse) raft.RPCResponse {
	if check := g.check.Load(); check != nil && r.Response != nil {
		if err := (*check)(); err != nil {
			return raft.RPCResponse{Error: err}
		}
	}
	return r
}

// LocalAddr implements raft.Transport.
func (g *Group) LocalAddr() raft.ServerAddress { return raft.ServerAddress(g.t.options.Node) }

// EncodePeer implements raft.Transport.
func (g *Group) EncodePeer(_ raft.ServerID, address raft.ServerAddress) []byte {
	return []byte(address)
}

// DecodePeer implements raft.Transport.
func (g *Group) DecodePeer(b []byte) raft.ServerAddress { return raft.ServerAddress(b) }

// SetHeartbeatHandler implements raft.Transport.
func (g *Group) SetHeartbeatHandler(handle func(raft.RPC)) { g.heartbeat.Store(&handle) }
