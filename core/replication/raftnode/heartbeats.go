package raftnode

import (
	"errors"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"ursula/core/base/iolock"
)

var errOtherTerm = errors.New("the heartbeat is not of the current term")

// termFence keeps the term from changing while Raft handles a heartbeat outside its main loop.
//
// Raft compares a heartbeat's term with its own, and assigns it afterwards if the replica has just
// become a candidate. A later term that the main loop set in between would be lost, and the replica
// would accept a deposed leader again. Raft passes each term to the stable store before it uses it,
// so the main loop can wait there for the heartbeat to end.
type termFence struct {
	mu   iolock.Mutex  // held during a heartbeat
	term atomic.Uint64 // the highest that Raft has passed to the stable store; written under mu
}

// raise returns once no heartbeat of an earlier term runs or can start. It does not wait unless the
// term is new, so a heartbeat may call it with its own.
func (f *termFence) raise(term uint64) {
	if term <= f.term.Load() {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.term.Store(term)
}

// SetHeartbeatHandler implements raft.Transport. The handler refuses heartbeats of other terms than
// the current one, which the transport must pass to the main loop instead.
func (t *checkedTransport) SetHeartbeatHandler(handle func(raft.RPC)) {
	fence := &t.node.votes.fence
	t.Transport.SetHeartbeatHandler(func(rpc raft.RPC) {
		fence.mu.Lock()
		defer fence.mu.Unlock()
		request, ok := rpc.Command.(*raft.AppendEntriesRequest)
		if r := t.sender.Load(); !ok || r == nil || request.Term != fence.term.Load() || request.Term != r.CurrentTerm() {
			rpc.Respond(nil, errOtherTerm)
			return
		}
		handle(rpc)
	})
}
