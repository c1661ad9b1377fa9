package forward

import (
	"sync"
	"sync/atomic"
)

// ReadIndex sends read-index requests to other nodes. A request asks whether the node knows of a
// later term of a group, which confirms a leader, and if the node leads, how far it is, which a
// follower's replica then catches up to. All reads that wait for the same node share its next call,
// whatever their groups are. A call has each group once. Its methods may be called concurrently.
type ReadIndex struct {
	node  Node
	calls Caller

	requests, called atomic.Uint64 // requests, and the calls that carried them

	mu    sync.RWMutex
	peers map[queue]*batches
}

// NewReadIndex returns the sender of requests about the groups of n.
func NewReadIndex(n Node, calls Caller) *ReadIndex {
	return &ReadIndex{node: n, calls: calls, peers: make(map[queue]*batches)}
}

// queue identifies the requests that wait for a node. Leaders' requests have a queue of their own
// where the responses to followers may wait for them.
type queue struct {
	peer string
	vote bool
}

// of returns the batches of a queue.
func (r *ReadIndex) of(to queue) *batches {
	r.mu.RLock()
	a := r.peers[to]
	r.mu.RUnlock()
	if a != nil {
		return a
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if a = r.peers[to]; a == nil {
		a = newBatches(r, to.peer)
		r.peers[to] = a
	}
	return a
}

// ask puts a request into the next call to a node.
func (r *ReadIndex) ask(to queue, id uint32) pending { return r.of(to).ask(id) }
