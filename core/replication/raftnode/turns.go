package raftnode

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// keptTurns holds the turn to send a snapshot (see StateMachine.AwaitExport) between two attempts
// of Raft.
//
// A busy group replaces its snapshot during any long wait. If it then queued again, it would wait
// for as long as another group has something to send.
type keptTurns struct {
	of sync.Map // maps a raft.ServerID to the *func() that releases its turn
}

// turnKept is longer than Raft's longest pause between two attempts.
const turnKept = 15 * time.Second

// keep holds a turn for take. It releases one that is not taken in time.
func (k *keptTurns) keep(id raft.ServerID, release func()) {
	if _, has := k.of.LoadOrStore(id, &release); has { // an earlier term still has a turn
		release()
		return
	}
	time.AfterFunc(turnKept, func() {
		if k.of.CompareAndDelete(id, &release) {
			release()
		}
	})
}

// take returns the release of the turn that is kept for a follower, if there is one.
func (k *keptTurns) take(id raft.ServerID) (release func(), kept bool) {
	stored, kept := k.of.LoadAndDelete(id)
	if !kept {
		return nil, false
	}
	return *stored.(*func()), true
}
