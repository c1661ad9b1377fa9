package raftnode

import (
	"errors"

	"github.com/hashicorp/raft"

	"ursula/core/base/backoff"
	"ursula/core/base/invariants"
)

// ErrResigned reports that this node has given up the leadership of a term.
var ErrResigned = errors.New("this node has resigned the leadership")

// Suspend gives up the leadership without Raft's main loop, which a stalled disk blocks while other
// goroutines keep sending heartbeats. The node stops serving and sends nothing more as the leader
// of this term. To the followers that is a leader that has failed, so it is safe at any time.
//
// Until Resume, the replica knows no leader. It still votes and stores entries if it can. It can
// also win an election, so call Suspend repeatedly. It does not block.
func (n Owner) Suspend() {
	n.leadership.suspended.Store(true)
	if n.resign() { // it may not serve yet
		invariants.Mark("raftgroup: a leader with a stalled disk resigns")
	}
}

// resign makes this node stop serving and send nothing more as the leader of the current term, and
// reports whether it was Raft's leader. Raft steps down when its lease ends, and the followers
// elect another leader.
func (n *Node) resign() (led bool) {
	if held := n.Term(); held != 0 {
		n.leadership.resign(held)
	}
	term := n.raft.CurrentTerm()
	if led = n.raft.State() == raft.Leader; led {
		n.leadership.resign(term)
	}
	n.refreshLeader()
	return led
}

// cannotSend handles a leader's failure to read its snapshot of the given index, which a follower
// needs. A repair of the stream index and a new snapshot may both need a committed entry, and that
// may need this follower. So if the leader commits nothing more, it resigns in favor of a voter
// with an intact snapshot.
//
// cannotSend waits to find that out, which holds up only this follower. Meanwhile the others get
// the leader's log, without which they could not be elected.
func (n *Node) cannotSend(index uint64, cause error) {
	select {
	case <-n.started:
	default:
		return // Raft is restoring the snapshot
	}
	term, last := n.raft.CurrentTerm(), n.raft.LastIndex()
	stuck := func() bool {
		return n.raft.State() == raft.Leader && n.raft.CurrentTerm() == term && !n.leadership.hasResigned(term) &&
			n.raft.CommitIndex() < last && n.snapshotOrder.newest.Load() <= index
	}
	if stuck() && backoff.Sleep(n.options.Closing, 2*n.options.Timers.Election) == nil && stuck() {
		n.options.Logger.Warn("the leader resigns: it cannot read the snapshot that a follower needs", "group", n.options.Group, "error", cause)
		n.resign()
	}
}

// Resume ends Suspend. The node can lead again in a later term.
func (n *Node) Resume() {
	n.leadership.suspended.Store(false)
	n.refreshLeader()
}

// Suspended reports whether Suspend is in effect.
func (n *Node) Suspended() bool { return n.leadership.suspended.Load() }

// currentLeader returns the leader that requests should go to, or "". Raft's own answer may be
// outdated for as long as its main loop is blocked.
func (n *Node) currentLeader() string {
	_, id := n.raft.LeaderWithID()
	if n.Suspended() || string(id) == n.options.NodeID && n.leadership.hasResigned(n.raft.CurrentTerm()) {
		return ""
	}
	return string(id)
}
