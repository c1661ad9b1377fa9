package raftnode

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"ursula/core/base/buggify"
	"ursula/core/base/dirty"
	"ursula/core/base/invariants"
	"ursula/core/replication/group"
)

// leadership tracks whether this node may serve as the group's leader: it was elected, and a
// barrier of its term has been applied. Callers can wait for that state.
type leadership struct {
	changed func(leads bool)

	closed chan struct{} // closed when the node closes

	// failed is canceled, with the cause, when the state machine can no longer apply the log. The
	// node must never serve after that.
	failed context.Context
	fail   context.CancelCauseFunc

	mu   sync.Mutex
	open chan struct{} // closed while leadership is held
	held atomic.Uint64 // the term in which leadership is held, or 0; written under mu
	lost bool          // leadership has been held and lost before
	// resigned is the newest term whose leadership was given up (see Owner.Suspend). It is written
	// under mu.
	resigned atomic.Uint64

	suspended       atomic.Bool // see Owner.Suspend
	failedTransfers sync.Map    // term of the last failed leadership transfer, by target node id

	resigning chan struct{} // wakes follow
	// announced is the term for which changed was last called. It is used only by follow, and after
	// follow has returned.
	announced uint64
}

func newLeadership(changed func(bool)) *leadership {
	l := &leadership{changed: changed, open: make(chan struct{}), closed: make(chan struct{}), resigning: make(chan struct{}, 1)}
	l.failed, l.fail = context.WithCancelCause(context.Background())
	return l
}

// follow reads Raft's notifications that this node has gained or lost the leadership, and updates
// l. It runs until the node is closed.
//
// follow waits for Raft's main loop, so that loop must never wait for follow, as it would with
// raft.Config.NotifyCh. Raft keeps only the newest notification instead, and any of them may stand
// for a lost leadership too.
//
// A notification carries no term, and follow may read it late, when this node already serves in a
// newer term. If follow acted on such a late notification, the node would begin to serve a second
// time in the same term. group.Engine.Term promises that this never happens. So follow remembers
// the last term in which this node began to serve, and ignores all notifications while Raft still
// leads in that term.
func (l *leadership) follow(notify <-chan bool, n *Node) {
	var served uint64
	for {
		select {
		case elected := <-notify:
			buggify.Delay("raftgroup: before a change of leadership is handled")
			if n.raft.State() == raft.Leader && n.raft.CurrentTerm() == served {
				continue
			}
			l.set(0)
			term := n.servingTerm(elected)
			invariants.Check(term == 0 || term > served, "each leadership of a process has a later term than the last")
			served = max(served, term)
			buggify.Delay("raftgroup: between preparing a leadership and publishing it")
			l.set(term)
		case <-l.resigning:
			l.announce()
		case <-l.closed:
			return
		}
	}
}

// servingTerm handles a notification from Raft that this node was elected, or has lost the
// leadership. It returns the term in which the node may serve as the leader, or 0 if it may not.
//
// If this node was elected, servingTerm first commits a barrier, and then the command from
// Options.FirstEntry. If the term changes meanwhile, it returns 0. No retry is needed, because Raft
// sends another notification about that change.
//
// A node that cannot serve resigns after the barrier, when others have its log and can be elected.
// That is a node without a vote (see campaignWithoutVote), or one that drops entries (see
// Options.Dropping).
func (n *Node) servingTerm(elected bool) uint64 {
	term, last := n.raft.CurrentTerm(), n.raft.LastIndex()
	if !elected || n.barrier() != nil {
		return 0
	}
	n.checkMembers(term, last+1) // the barrier comes after last
	if !n.configuration.newestVoters().self || n.options.Dropping() {
		n.resign()
		return 0
	}
	if !n.isCurrentIn(term) || n.commitFirst(term) != nil || !n.isCurrentIn(term) {
		return 0
	}
	return term
}

// isCurrentIn reports whether this replica's state includes every committed entry. Call it after a
// barrier of the given term has been applied. The state is then normally complete, but there are
// two exceptions, for which isCurrentIn returns false:
//   - A later term has begun, in which more entries may have been committed.
//   - The state machine has failed, or is dropping entries (see Options.Dropping). Raft completes a
//     barrier even then.
func (n *Node) isCurrentIn(term uint64) bool {
	return n.raft.CurrentTerm() == term && n.leadership.failed.Err() == nil && !n.options.Dropping()
}

// barrier commits a barrier entry, and returns once all earlier entries have been applied.
//
// Raft rejects a barrier while a leadership transfer is running. A transfer from this node's
// previous term may still be running when the node is re-elected. Raft does not signal the end of a
// transfer, so barrier retries until Raft accepts the barrier.
func (n *Node) barrier() error {
	if invariants.Enabled {
		defer n.options.Seam.Delay("barrier")()
	}
	for {
		err := n.raft.Barrier(0).Error()
		if !errors.Is(err, raft.ErrLeadershipTransferInProgress) {
			return err
		}
		time.Sleep(transferPause)
	}
}

const transferPause = 10 * time.Millisecond

// set records the term in which this node may serve, or 0.
func (l *leadership) set(term uint64) {
	l.hold(term, 0)
	l.announce()
}

// resign ends the leadership of a term for good. It leaves the announcement to follow, because that
// may wait for the disk.
func (l *leadership) resign(term uint64) {
	l.hold(0, term)
	dirty.Wake(l.resigning)
}

func (l *leadership) hasResigned(term uint64) bool { return term != 0 && term <= l.resigned.Load() }

func (l *leadership) announce() {
	if term := l.term(); term != l.announced {
		l.announced = term
		l.changed(term != 0)
	}
}

func (l *leadership) hold(term, resigned uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.resigned.Store(max(resigned, l.resigned.Load()))
	if l.hasResigned(term) {
		term = 0
	}
	before := l.held.Swap(term)
	switch {
	case before == 0 && term != 0:
		close(l.open)
	case before != 0 && term == 0:
		l.open, l.lost = make(chan struct{}), true
	}
}

func (l *leadership) term() uint64 { return l.held.Load() }

// reelectionTimeout limits the wait for an election on a former leader. A request that found this
// node leading has no limit of its own (see group.LimitElectionWait).
const reelectionTimeout = 10 * time.Second

// wait returns nil once this node may serve as the leader. While the group has no leader, wait
// blocks until one is elected. If another node leads, which otherLeader reports by returning that
// node's id, wait returns group.ErrNoLeader at once. A former leader also returns that error after
// reelectionTimeout.
func (l *leadership) wait(ctx context.Context, otherLeader func() (string, <-chan struct{})) error {
	var timeout <-chan time.Time
	for {
		l.mu.Lock()
		open, held, lost := l.open, l.held.Load(), l.lost
		l.mu.Unlock()
		if held != 0 {
			return nil
		}
		other, changed := otherLeader()
		if other != "" {
			return fmt.Errorf("%w here: node %s leads", group.ErrNoLeader, other)
		}
		if lost && timeout == nil {
			timeout = time.After(reelectionTimeout)
		}
		select {
		case <-open:
		case <-changed:
		case <-timeout:
			return fmt.Errorf("%w: %w", group.ErrNoLeader, context.DeadlineExceeded)
		case <-l.failed.Done():
			return fmt.Errorf("%w: %w", group.ErrShutdown, context.Cause(l.failed))
		case <-l.closed:
			return group.ErrShutdown
		case <-ctx.Done():
			return fmt.Errorf("%w: %w", group.ErrNoLeader, context.Cause(ctx))
		}
	}
}

// Start tells Options.FirstEntry where in the log a new leader's term begins.
type Start struct {
	Term    uint64
	Applied uint64 // index of the last command that was committed under an earlier leadership
	Index   uint64 // index of the leader's first command, unless a membership change precedes it
}

// commitFirst commits the command that a new leader must commit before it serves requests, if there
// is one (see Options.FirstEntry). Call it after the barrier of the given term has been applied.
// Like barrier, it retries while a leadership transfer is running.
func (n *Node) commitFirst(term uint64) error {
	if n.options.FirstEntry == nil {
		return nil
	}
	for {
		buggify.Delay("raftgroup: between the barrier and the first command of a term")
		err := n.tryFirst(term)
		if !errors.Is(err, raft.ErrLeadershipTransferInProgress) && !errors.Is(err, errNoFirstEntry) {
			return err
		}
		time.Sleep(transferPause)
	}
}

var errNoFirstEntry = errors.New("the leader's first entry is not known yet")

// tryFirst makes one attempt to commit Options.FirstEntry. Only one entry may be in flight at a
// time, and a proposal that this node queued in an earlier term may not have finished yet. So
// tryFirst first acquires the proposalSlot semaphore.
func (n *Node) tryFirst(term uint64) error {
	select {
	case n.proposalSlot <- struct{}{}:
		defer func() { <-n.proposalSlot }()
	case <-n.leadership.closed:
		return group.ErrShutdown
	}
	start := Start{Term: term, Applied: n.Applied(), Index: n.raft.LastIndex() + 1}
	entry, err := n.options.FirstEntry(start)
	// The entry may record where the previous leadership's span of the log ends. Built from a state
	// that lacks committed entries, it would make every replica record too early an end.
	switch {
	case !n.isCurrentIn(term) || n.raft.State() != raft.Leader:
		return group.ErrNoLeader
	case err != nil && n.options.Closing.Err() != nil:
		return group.ErrShutdown
	case err != nil:
		return fmt.Errorf("%w: %w", errNoFirstEntry, err)
	}
	return n.raft.Apply(entry, 0).Error()
}

// leaderTracker tracks the leader that this node knows, and notifies waiters when it changes.
type leaderTracker struct {
	mu         sync.Mutex // orders refreshes
	current    atomic.Pointer[knownLeader]
	closedChan chan struct{} // always closed
}

type knownLeader struct {
	id      string
	changed chan struct{} // closed when the id field is no longer current
	last    string        // the most recent leader; unlike id, it is kept while there is none
	next    chan struct{} // closed when the leader changes to a node other than knownLeader.last
	// successor is the first leader that followed this node's latest leadership, which may be this
	// node again.
	successor string
}

func newLeaderTracker() *leaderTracker {
	l := &leaderTracker{closedChan: make(chan struct{})}
	close(l.closedChan)
	l.current.Store(&knownLeader{changed: make(chan struct{}), next: make(chan struct{})})
	return l
}

// refresh copies the current leader from Raft. It returns true if a leader is known, and is a
// different node than the last known leader. So it returns false if the same node leads again after
// a time without a leader.
//
// Raft reports changes from several goroutines. refresh therefore reads and stores the leader under
// one lock, so that a stale value cannot overwrite a newer one.
func (l *leaderTracker) refresh(self string, leader func() string) (another bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	id := leader()
	before := l.current.Load()
	if before.id == id {
		return false
	}
	now := &knownLeader{id: id, changed: make(chan struct{}), last: before.last, next: before.next, successor: before.successor}
	if now.id != "" && now.last == self {
		now.successor = now.id
	}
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

// Leader returns the leader that this node knows, or "" for none, and a channel that is closed when
// that may have changed.
func (n *Node) Leader() (id string, changed <-chan struct{}) {
	k := n.leader.current.Load()
	return k.id, k.changed
}

// LeaderReplaced returns a channel that is closed once this node learns of a leader other than the
// given one. A caller that has sent a request to the given leader uses the channel to stop waiting,
// because a former leader may never respond.
func (n *Node) LeaderReplaced(id string) <-chan struct{} {
	k := n.leader.current.Load()
	if k.last != id && k.last != "" {
		return n.leader.closedChan
	}
	return k.next
}

// Silence returns the time since the last message from a leader.
func (n *Node) Silence() time.Duration { return time.Since(n.raft.LastContact()) }

// followLeader begins to handle leader changes, state changes and vote requests. It uses the filter
// of a raft.Observer, because Raft calls that synchronously. The filter discards every event, so
// the observer needs no channel.
func (n *Node) followLeader() {
	n.raft.RegisterObserver(raft.NewObserver(nil, false, func(o *raft.Observation) bool {
		switch event := o.Data.(type) {
		case raft.LeaderObservation:
			n.refreshLeader()
		case raft.RaftState:
			n.options.Elections.record(event)
			n.elector.reportSilentLeader(event)
			if event == raft.Leader {
				n.check.leads(n.raft.CurrentTerm(), []byte(n.options.NodeID))
			}
		case raft.RequestVoteRequest:
			n.elector.observeCandidate(&event)
		}
		return false
	}))
	n.refreshLeader()
}

func (n *Node) refreshLeader() {
	if n.leader.refresh(n.options.NodeID, n.currentLeader) {
		n.options.Elections.Changes.Add(1)
		if n.options.LeaderChanged != nil {
			n.options.LeaderChanged()
		}
	}
	if id, _ := n.Leader(); id != "" {
		n.elector.outrankedTerm.Store(0) // the election is over
		n.elector.adjustElectionTimeout(0)
	}
}

// otherLeader is like Leader, but returns "" if the leader is this node.
func (n *Node) otherLeader() (id string, changed <-chan struct{}) {
	id, changed = n.Leader()
	if id == n.options.NodeID {
		id = ""
	}
	return id, changed
}

// Term returns the term in which this node serves as the leader, or 0.
func (n *Node) Term() uint64 { return n.leadership.term() }
