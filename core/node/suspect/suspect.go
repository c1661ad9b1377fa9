// Package suspect decides which groups may have lost acknowledged entries.
//
// After a suspect start (see datadir.Directory.Suspicion), each replica of the node is suspect
// until it has caught up with a leader. A new leader polls the voters of its group. If their
// answers do not rule out a loss, it renews the group (see stream.Machine.RenewalCommands) before
// it serves.
//
// Invariants:
//   - a replica is cleared only by a leader that serves, and has therefore decided;
//   - the directory stays suspect, also across restarts, until all of its replicas are cleared.
package suspect

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"ursula/core/base/backoff"
	"ursula/core/node/replica"
)

// Directory is the data directory's record of a suspect start.
type Directory interface {
	Suspicion() string
	ClearSuspicion() error
}

// Tracker knows which replicas of a node are suspect. Its methods may be called concurrently.
type Tracker struct {
	Self      string // this node's ID
	Directory Directory
	Groups    *replica.Set
	Logger    *slog.Logger

	cleared sync.Map // has the number of each group whose replica has caught up
}

// IsSuspect reports whether this node's replica of a group may lack entries that it has
// acknowledged.
func (t *Tracker) IsSuspect(group uint32) bool {
	if t.Directory.Suspicion() == "" {
		return false
	}
	_, cleared := t.cleared.Load(group)
	return !cleared
}

// Answer answers Call for the node that an election has made the leader.
func (t *Tracker) Answer(leader string, e Election) Answer {
	a := Answer{Suspect: t.IsSuspect(e.Group), Voted: leader == t.Self}
	if g := t.Groups.Get(e.Group); !a.Voted && g != nil && g.Raft != nil {
		a.Voted = g.Raft.VotedFor(leader, e.Term)
	}
	return a
}

const (
	// catchUpTimeout limits an attempt of TryClear.
	catchUpTimeout = 2 * time.Second
	clearPause     = 100 * time.Millisecond
)

// Run returns once the directory is not suspect, or when ctx ends.
func (t *Tracker) Run(ctx context.Context) {
	for !t.TryClear(ctx) && backoff.Sleep(ctx, clearPause) == nil {
	}
}

// TryClear clears the replicas that catch up, and the directory once all have. It reports whether
// the directory is clear.
func (t *Tracker) TryClear(ctx context.Context) bool {
	if t.Directory.Suspicion() == "" {
		return true
	}
	t.catchUp(ctx)
	if slices.ContainsFunc(t.Groups.All(), t.keepsSuspect) {
		return false
	}
	if err := t.Directory.ClearSuspicion(); err != nil {
		t.Logger.Warn("the next start of this node will be suspect too", "error", err)
	}
	t.Logger.Info("all groups of this node have recovered from its suspect start")
	return true
}

func (t *Tracker) catchUp(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	var replicas sync.WaitGroup
	for _, g := range t.Groups.All() {
		if t.IsSuspect(g.ID) {
			replicas.Go(func() {
				if g.Engine.Confirm(ctx) == nil {
					t.cleared.Store(g.ID, true)
				}
			})
		}
	}
	replicas.Wait()
}

// keepsSuspect reports whether a replica is suspect, or the child of its unfinished split is. Such
// a child has its own log, but opens only after its parent.
func (t *Tracker) keepsSuspect(g *replica.Group) bool {
	child := g.Engine.Replica().Child()
	return t.IsSuspect(g.ID) || child != nil && slices.Contains(child.Voters, t.Self) && t.IsSuspect(child.Group)
}
