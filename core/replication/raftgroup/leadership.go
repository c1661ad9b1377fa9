package raftgroup

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"ursula/core/replication/group"
	"ursula/core/stream"
)

// leadership is whether this node may serve for its group: it was elected and a
// barrier of its term has been applied. Those who need it wait for the event.
type leadership struct {
	changed func(leads bool)

	closed chan struct{} // closed for good when the engine ends

	// failed ends, with its cause, when the state no longer follows the log. The node must then never serve.
	failed context.Context
	fail   context.CancelCauseFunc

	mu   sync.Mutex
	open chan struct{} // closed while leadership is held
	held uint64        // the term in which leadership is held; 0 when it is not
}

func newLeadership(changed func(bool)) *leadership {
	l := &leadership{changed: changed, open: make(chan struct{}), closed: make(chan struct{})}
	l.failed, l.fail = context.WithCancelCause(context.Background())
	return l
}

// follow keeps up with Raft's own view until the engine is closed.
func (l *leadership) follow(notify <-chan bool, e *Engine) {
	for {
		select {
		case elected := <-notify:
			l.set(e.servingTerm(elected))
		case <-l.closed:
			return
		}
	}
}

// servingTerm returns the term in which this node may serve, or 0. The term is read
// on both sides of the barrier: when it moved, the news is outdated and more is
// on its way.
func (e *Engine) servingTerm(elected bool) uint64 {
	r := e.raft
	term := r.CurrentTerm()
	if !elected || barrier(r) != nil || r.CurrentTerm() != term || e.commitFirst(term) != nil || r.CurrentTerm() != term {
		return 0
	}
	if e.leadership.failed.Err() != nil || e.dropping.Load() { // Raft reports entries as applied that the state machine has refused
		return 0
	}
	return term
}

// barrier returns when everything before it has been applied. A leader that was elected
// again while a transfer of its former term is under way gets nothing from Raft until that
// has ended, and Raft has no event for it.
func barrier(r *raft.Raft) error {
	for {
		err := r.Barrier(0).Error()
		if !errors.Is(err, raft.ErrLeadershipTransferInProgress) {
			return err
		}
		time.Sleep(transferPause)
	}
}

const transferPause = 10 * time.Millisecond

func (l *leadership) set(term uint64) {
	l.mu.Lock()
	before := l.held
	switch {
	case before == 0 && term != 0:
		close(l.open)
	case before != 0 && term == 0:
		l.open = make(chan struct{})
	}
	l.held = term
	l.mu.Unlock()
	if before != term {
		l.changed(term != 0)
	}
}

func (l *leadership) term() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.held
}

// wait returns nil once leadership is held. While nobody leads it waits for the
// election; it gives up when elsewhere names another node.
func (l *leadership) wait(ctx context.Context, elsewhere func() (string, <-chan struct{})) error {
	for {
		l.mu.Lock()
		open, held := l.open, l.held
		l.mu.Unlock()
		if held != 0 {
			return nil
		}
		other, changed := elsewhere()
		if other != "" {
			return fmt.Errorf("%w here: node %s leads", group.ErrNoLeader, other)
		}
		select {
		case <-open:
		case <-changed:
		case <-l.failed.Done():
			return fmt.Errorf("%w: %w", group.ErrShutdown, context.Cause(l.failed))
		case <-l.closed:
			return group.ErrShutdown
		case <-ctx.Done():
			return fmt.Errorf("%w: %w", group.ErrNoLeader, context.Cause(ctx))
		}
	}
}

// Start is the position at which a leadership begins.
type Start struct {
	Term    uint64
	Applied uint64 // index of the last command before it
	Index   uint64 // that its first command gets, unless a change of members comes first
}

// commitFirst commits Options.FirstCommand for a term whose barrier has been applied.
func (e *Engine) commitFirst(term uint64) error {
	if e.options.FirstCommand == nil {
		return nil
	}
	for {
		err := e.tryFirst(term)
		if !errors.Is(err, raft.ErrLeadershipTransferInProgress) {
			return err
		}
		time.Sleep(transferPause)
	}
}

// tryFirst holds the turn, because a proposal that was queued in an earlier term of this node may still be under way.
func (e *Engine) tryFirst(term uint64) error {
	select {
	case e.proposalSlot <- struct{}{}:
		defer func() { <-e.proposalSlot }()
	case <-e.leadership.closed:
		return group.ErrShutdown
	}
	start := Start{Term: term, Applied: e.Applied(), Index: e.raft.LastIndex() + 1}
	var c *stream.Command
	e.replica.View(func(m *stream.Machine) { c = e.options.FirstCommand(m, start) })
	return e.raft.Apply(stream.AppendToBatch(stream.BeginBatch(nil), c), 0).Error()
}

// leaderTracker is whom this node believes to lead, with an event for those who wait
// for that to change.
type leaderTracker struct {
	mu         sync.Mutex // orders refreshes
	current    atomic.Pointer[knownLeader]
	closedChan chan struct{} // closed
}

type knownLeader struct {
	id      string
	changed chan struct{} // closed when another id is known
	last    string        // that was known to lead, also while none is
	next    chan struct{} // closed when another than last leads
}

func newLeaderTracker() *leaderTracker {
	l := &leaderTracker{closedChan: make(chan struct{})}
	close(l.closedChan)
	l.current.Store(&knownLeader{changed: make(chan struct{}), next: make(chan struct{})})
	return l
}

// refresh takes over what Raft believes, and reports whether another node leads than
// the last one that did. Raft reports changes from several goroutines; reading and
// storing under one lock lets the newest win.
func (l *leaderTracker) refresh(r *raft.Raft) (another bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	_, id := r.LeaderWithID()
	before := l.current.Load()
	if before.id == string(id) {
		return false
	}
	now := &knownLeader{id: string(id), changed: make(chan struct{}), last: before.last, next: before.next}
	if another = now.id != "" && now.id != now.last; another {
		now.last, now.next = now.id, make(chan struct{})
	}
	l.current.Store(now)
	close(before.changed)
	if another {
		close(before.next)
	}
	return another
}

// Leader returns the node that leads as far as this one knows, "" for none, and
// a channel that is closed when that may have changed.
func (e *Engine) Leader() (id string, changed <-chan struct{}) {
	k := e.leader.current.Load()
	return k.id, k.changed
}

// LeaderReplaced returns a channel that is closed once another node than id is known to
// lead: id's answer may never come then.
func (e *Engine) LeaderReplaced(id string) <-chan struct{} {
	k := e.leader.current.Load()
	if k.last != id && k.last != "" {
		return e.leader.closedChan
	}
	return k.next
}

// Silence is the time since the last message of a leader.
func (e *Engine) Silence() time.Duration { return time.Since(e.raft.LastContact()) }

// Hears reports whether this node leads, or has heard within a time from the node that
// does.
func (e *Engine) Hears(within time.Duration) bool {
	id, _ := e.Leader()
	return id == e.options.NodeID || id != "" && e.Silence() < within
}

// followLeader hears of every change of leader, and of candidates. Raft asks the
// filter about each observation on the goroutine that makes it, and needs no channel
// for a no.
func (e *Engine) followLeader() {
	e.raft.RegisterObserver(raft.NewObserver(nil, false, func(o *raft.Observation) bool {
		switch news := o.Data.(type) {
		case raft.LeaderObservation:
			e.refreshLeader()
		case raft.RaftState:
			e.elections.record(news)
			e.reportSilentLeader(news)
		case raft.RequestVoteRequest:
			e.observeCandidate(&news)
		}
		return false
	}))
	e.refreshLeader()
}

// reportSilentLeader tells of a leader for whose silence this node has become a candidate.
func (e *Engine) reportSilentLeader(state raft.RaftState) {
	last := e.leader.current.Load().last
	if state != raft.Candidate || e.options.Silent == nil || last == "" || last == e.options.NodeID {
		return
	}
	if e.Silence() >= e.options.Timers.Heartbeat {
		e.options.Silent(last)
	}
}

func (e *Engine) refreshLeader() {
	if e.leader.refresh(e.raft) {
		e.elections.changes.Add(1)
		if e.options.LeaderChanged != nil {
			e.options.LeaderChanged()
		}
	}
	if id, _ := e.Leader(); id != "" {
		e.staleCandidateTerm.Store(0) // the election is over
	}
}

// otherLeader returns the node that leads if it is known to be another one.
func (e *Engine) otherLeader() (id string, changed <-chan struct{}) {
	id, changed = e.Leader()
	if id == e.options.NodeID {
		id = ""
	}
	return id, changed
}
