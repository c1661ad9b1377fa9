package raftgroup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"ursula/core/replication/group"
)

// ReadIndex returns a position that holds everything committed before voter
// said that it knows of no later term than this one. A replica that has applied
// as much may serve a linearizable read (Raft thesis 6.4). Only the leader
// answers; group.ErrNoLeader otherwise.
//
// The voter's word counts as a vote would: had a later leader been elected before
// it was given, then by a majority without the voter and without this node. Among
// three that is nobody, and no one else need be asked (TryReadIndex).
func (e *Engine) ReadIndex(ctx context.Context, voter string, term uint64) (group.Position, error) {
	p, leads := e.Position()
	if !leads || term > p.Term {
		return p, group.ErrNoLeader
	}
	if e.alone.Load() {
		return p, nil
	}
	others, need := e.quorum()
	others, votes := without(others, voter)
	if votes {
		need--
	}
	return p, e.confirm(ctx, p.Term, others, need)
}

// TryReadIndex is ReadIndex where no word but the voter's is needed. It never waits.
func (e *Engine) TryReadIndex(voter string, term uint64) (p group.Position, ok bool) {
	p, leads := e.Position()
	if !leads || term > p.Term {
		return p, false
	}
	others, need := e.quorum()
	return p, need <= 0 || need == 1 && slices.Contains(others, voter)
}

// Position is how far this node is as a leader. A leader that serves has committed
// an entry of its term, so its commit index points at one. That is why the term is
// compared after the index is read: a later leader's commit index is no position in this term.
//
// The read index includes a committed entry that is not applied here yet, because readers may
// have seen it already. There is at most one such entry (see Engine.turn).
func (e *Engine) Position() (p group.Position, leads bool) {
	p.Term = e.leadership.term()
	applied, stored := e.progress.appliedAndStored()
	p.ReadIndex, p.Commit = applied, e.raft.CommitIndex()
	if stored.Term == p.Term && stored.Index <= p.Commit {
		p.ReadIndex = max(applied, stored.Index)
	}
	return p, e.leadsIn(p.Term)
}

// LogEnd is the newest term that this node knows of, and the index of its last entry, or of the
// last one that it had when it released an earlier replica. The index is read first: when a later
// leader cuts the log, that leader's term is known.
func (e *Engine) LogEnd() End {
	index := e.raft.LastIndex()
	return End{e.raft.CurrentTerm(), index}.max(e.releasedEnd())
}

// CurrentTerm is the newest term that this node knows of, with or without a leader.
func (e *Engine) CurrentTerm() uint64 { return e.raft.CurrentTerm() }

// Idle reports whether everything in the leader's log is committed: nothing is
// on its way that would tell the followers so.
func (e *Engine) Idle(p group.Position) bool { return e.raft.LastIndex() == p.Commit }

// Applied is the index of the last command applied here.
func (e *Engine) Applied() uint64 { return e.progress.get() }

// Published tells which log entries the observer has been told of: all in (restored, applied], and none
// after begun. restored is the index of the last Raft snapshot that replaced the state.
func (e *Engine) Published() (restored, begun, applied uint64) {
	applied = e.progress.get() // first: a snapshot that it includes must show in restored
	return e.progress.restored.Load(), e.progress.begun.Load(), applied
}

// WaitApplied returns nil once this replica has applied the command at index, and group.ErrShutdown once the
// engine closes.
func (e *Engine) WaitApplied(ctx context.Context, index uint64) error {
	err := e.progress.wait(ctx, index, e.leadership.closed)
	if errors.Is(err, group.ErrShutdown) {
		return err
	}
	if err != nil {
		return fmt.Errorf("%w: this replica is behind: %w", group.ErrNoLeader, err)
	}
	return nil
}

// progress is how far the log has been applied here: the index of the last entry
// that held commands. Entries without commands do not count, for Raft does not
// show them to its state machine; so the figure means the same on every replica.
type progress struct {
	begun, restored atomic.Uint64 // see Engine.Published

	mu     sync.Mutex
	index  uint64
	stored End           // the last entry with commands that was passed to the log; a later leader may have replaced it
	moved  chan struct{} // closed when index grows; nil while nobody waits
}

// set notes that index was applied.
func (p *progress) set(index uint64) {
	p.mu.Lock()
	p.index = index
	if p.moved != nil {
		close(p.moved)
		p.moved = nil
	}
	p.mu.Unlock()
}

func (p *progress) get() uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.index
}

func (p *progress) store(entry End) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.stored = entry
}

func (p *progress) appliedAndStored() (applied uint64, stored End) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.index, p.stored
}

// wait returns nil once index is applied, ctx's cause when it ends first, and group.ErrShutdown when closed is closed.
func (p *progress) wait(ctx context.Context, index uint64, closed <-chan struct{}) error {
	for {
		moved := p.waitChan(index)
		if moved == nil {
			return nil
		}
		select {
		case <-moved:
		case <-closed:
			return group.ErrShutdown
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// waitChan returns nil if index is applied, and otherwise what to wait for.
func (p *progress) waitChan(index uint64) <-chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.index >= index {
		return nil
	}
	if p.moved == nil {
		p.moved = make(chan struct{})
	}
	return p.moved
}

// Verify asks other voters whether they know of a term after this one, and
// returns nil once need of them do not. What they say must have been said after
// the call: an answer that was under way before proves nothing.
type Verify func(ctx context.Context, term uint64, others []string, need int) error

// Confirm implements group.Engine.
//
// An only voter that has passed its barrier cannot have been replaced, and it
// applies before it acknowledges, so its state is current as it stands. Among
// several, a majority must still be in this node's term: to be elected, a later
// leader needs a majority that has moved on to its term, and each majority has a
// member in common with the one that says, after the call, that it has not.
// The leader also waits for its own read index, because a follower may apply an entry first.
func (e *Engine) Confirm(ctx context.Context) error {
	if err := e.leadership.wait(ctx, e.otherLeader); err != nil || e.alone.Load() {
		return err
	}
	p, leads := e.Position()
	if !leads {
		return group.ErrNoLeader
	}
	others, need := e.quorum()
	if err := e.confirm(ctx, p.Term, others, need); err != nil || e.Applied() >= p.ReadIndex {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, e.options.Timers.Lease) // a repair may stall the state machine
	defer cancel()
	return e.WaitApplied(ctx, p.ReadIndex)
}

// confirm shows that so many others agree that this node leads in term.
func (e *Engine) confirm(ctx context.Context, term uint64, others []string, need int) error {
	if need > 0 {
		if err := e.options.Verify(ctx, term, others, need); err != nil {
			return fmt.Errorf("%w: leadership is not confirmed: %w", group.ErrNoLeader, err)
		}
	}
	if !e.leadsIn(term) {
		return group.ErrNoLeader
	}
	return nil
}

// leadsIn reports whether this node leads in term and knows of no later one. It
// must ask Raft: the news that a leadership ended comes here after the fact, and
// by then this node may have voted for another.
func (e *Engine) leadsIn(term uint64) bool {
	return term != 0 && e.leadership.term() == term && e.raft.CurrentTerm() == term
}

// pendingCommit is the leader's newest position that this node's log had not reached
// when it was told. An entry that a majority has may still be on its way here, or
// be being written.
type pendingCommit struct {
	mu     sync.Mutex
	leader string
	at     group.Position
	delay  time.Duration // until it is looked at again; 0 while nothing is planned
}

// initialRetryDelay is the first pause; it grows until Raft itself would repeat what is
// committed.
const initialRetryDelay = 2 * time.Millisecond

// Advance tells this node's Raft what the leader said of its position, in the
// form that the leader itself would use: a message without entries. Raft checks
// it like any other. So a follower learns at once what is committed, and need
// not wait for the next entry. It never waits.
func (e *Engine) Advance(leader string, p group.Position) {
	if e.injectCommit(leader, p) {
		return
	}
	f := &e.pending
	f.mu.Lock()
	defer f.mu.Unlock()
	planned := f.delay > 0
	if planned && f.at.Commit >= p.Commit {
		return
	}
	f.leader, f.at, f.delay = leader, p, initialRetryDelay
	if !planned {
		time.AfterFunc(f.delay, e.retryCommit)
	}
}

// retryCommit tries once more to pass the pending commit to Raft.
func (e *Engine) retryCommit() {
	f := &e.pending
	f.mu.Lock()
	defer f.mu.Unlock()
	f.delay *= 2
	if e.injectCommit(f.leader, f.at) || f.delay >= e.options.Timers.Commit {
		f.delay = 0
		return
	}
	time.AfterFunc(f.delay, e.retryCommit)
}

// injectCommit reports whether Raft knows of p, or will as soon as it looks.
func (e *Engine) injectCommit(leader string, p group.Position) bool {
	if e.injector.transport == nil || e.raft.CommitIndex() >= p.Commit {
		return true
	}
	return e.raft.LastIndex() >= p.Commit && e.injector.heartbeat(leader, p)
}
