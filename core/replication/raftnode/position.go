package raftnode

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"ursula/core/base/buggify"
	"ursula/core/base/invariants"
	"ursula/core/replication/group"
)

// ReadIndex serves a follower's read-index request. The parameters voter and term are the
// follower's id and its current term. The returned position covers everything that was committed
// before the follower sent the request. A replica that has applied the log up to that position may
// serve a linearizable read (Raft thesis 6.4). If this node is not the leader, ReadIndex returns
// group.ErrNoLeader.
//
// A majority of the voters must confirm that this node still leads. A voter does so by showing that
// it has not reached a later term. Two voters can do that without a further message:
//   - This node checks its own term.
//   - The follower has sent its term in the request.
//
// With three voters, these two are already a majority, so no other node is asked (see
// TryReadIndex).
func (n *Node) ReadIndex(ctx context.Context, voter string, term uint64) (group.Position, error) {
	p, leads := n.Position()
	if !leads || term > p.Term {
		return p, group.ErrNoLeader
	}
	buggify.Delay("raftgroup: between taking a read index and confirming it")
	if n.configuration.alone.Load() {
		return p, nil
	}
	others, need := n.configuration.quorum()
	others, votes := without(others, voter)
	if votes {
		need--
	}
	return p, n.confirm(ctx, p.Term, others, need)
}

// TryReadIndex is like ReadIndex, but never asks other nodes, and so never blocks. It succeeds only
// if this leader and the requesting follower (voter) are a majority by themselves.
func (n *Node) TryReadIndex(voter string, term uint64) (p group.Position, ok bool) {
	p, leads := n.Position()
	if !leads || term > p.Term {
		return p, false
	}
	others, need := n.configuration.quorum()
	return p, need <= 0 || need == 1 && slices.Contains(others, voter)
}

// Position returns this node's term, commit index and read index, and whether this node is the
// leader.
//
// On the leader, the entry at the commit index always has the returned term, because a leader
// commits an entry of its own term before it serves. A later leader could advance the commit index
// while Position runs, so Position checks the term again at the end.
//
// The read index is the index of the last committed entry with commands, even if this node has not
// applied that entry yet. A follower may already have applied the entry and shown it to a client.
// Every read that starts after that must see the entry too, on any node.
//
// Entries are proposed one at a time (see Node.proposalSlot). So the read index is either the
// applied index, or the index of the one entry in flight. Raft's commit index would not do: an
// entry without commands never advances the applied index, so a reader could wait for it forever.
func (n *Node) Position() (p group.Position, leads bool) {
	p.Term = n.leadership.term()
	applied, stored := n.progress.appliedAndStored()
	buggify.Delay("raftgroup: between reading the applied index and the commit index")
	p.ReadIndex, p.Commit = applied, n.raft.CommitIndex()
	if stored.Term == p.Term && stored.Index <= p.Commit {
		p.ReadIndex = max(applied, stored.Index)
	}
	return p, n.leadsIn(p.Term)
}

// LogEnd returns this node's current term and the index of its last log entry. If the node has
// dropped a replica of the group, and the position that it recorded then (the release position) is
// later, LogEnd returns that instead.
//
// Callers use the result to detect a disk rollback (a disk restored from an old copy), which shows
// as a log that got shorter within one term. Raft itself shortens a log only after the term has
// risen, when a new leader truncates it. So LogEnd reads the index first and the term second. In
// the other order, it could pair the old term with the truncated index, which would look like a
// disk rollback.
func (n *Node) LogEnd() End {
	index := n.raft.LastIndex()
	return End{n.raft.CurrentTerm(), index}.max(n.votes.releasedEnd())
}

// CurrentTerm returns the newest term that this node knows of, even if that term has no leader.
func (n *Node) CurrentTerm() uint64 { return n.raft.CurrentTerm() }

// Applied returns the applied index: the log index of the last entry with commands that this
// replica has applied.
func (n *Node) Applied() uint64 { return n.progress.get() }

// WaitApplied waits until this replica has applied the command at index. It returns
// group.ErrShutdown if the node closes first.
func (n *Node) WaitApplied(ctx context.Context, index uint64) error {
	err := n.progress.wait(ctx, index, n.leadership.closed)
	if errors.Is(err, group.ErrShutdown) {
		return err
	}
	if err != nil {
		return fmt.Errorf("%w: this replica is behind: %w", group.ErrNoLeader, err)
	}
	return nil
}

// progress tracks the applied index: the index of the last applied entry with commands. Other
// entries do not count, because Raft does not pass them to the state machine. All replicas skip the
// same entries, so their applied indexes can be compared.
type progress struct {
	mu    sync.Mutex
	index uint64
	// stored is the last entry with commands that was passed to the log. A later leader may have
	// replaced it.
	stored End
	moved  chan struct{} // closed when index grows; nil while nobody waits
}

// set records that index was applied, and wakes the waiters.
func (p *progress) set(index uint64) {
	p.mu.Lock()
	invariants.Check(index >= p.index, "the applied index only rises")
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

// wait returns nil once the given index is applied. Before that, it returns ctx's cause if ctx
// ends, and group.ErrShutdown if the given channel is closed.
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

// waitChan returns nil if index is applied, and otherwise a channel that is closed when the applied
// index changes.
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

// Verify is a function that confirms a leadership. It asks the other voters whether they know of a
// later term than the given one, and returns nil once "need" of them have answered no. It must
// count only responses to requests that were sent after it was called, because an earlier response
// may be stale.
type Verify func(ctx context.Context, term uint64, others []string, need int) error

// Confirm returns nil once this node leads and has applied everything that was acknowledged or
// shown to a reader before the call.
//
// Confirm first waits until this node leads and has applied its barrier (the first entry of its
// leadership). If this node is the only voter, there is nothing more to check. No other leader can
// exist, and the state is current, because this node applies entries before it acknowledges them.
//
// With several voters, Confirm takes two steps:
//  1. A majority of the voters must confirm, after the call began, that they know of no later term
//     than this node's. That rules out a later leader, because a majority that had elected one
//     would overlap with the confirming majority.
//  2. This node waits until it has applied its own read index. A follower may have applied an entry
//     before the leader did, and may have shown it to a reader already.
func (n *Node) Confirm(ctx context.Context) error {
	if err := n.leadership.wait(ctx, n.otherLeader); err != nil || n.configuration.alone.Load() {
		return err
	}
	p, leads := n.Position()
	if !leads {
		return group.ErrNoLeader
	}
	buggify.Delay("raftgroup: between a leader's read index and its confirmation")
	others, need := n.configuration.quorum()
	if err := n.confirm(ctx, p.Term, others, need); err != nil || n.Applied() >= p.ReadIndex {
		return err
	}
	// A repair may stall the state machine.
	ctx, cancel := context.WithTimeout(ctx, n.options.Timers.Lease)
	defer cancel()
	return n.WaitApplied(ctx, p.ReadIndex)
}

// confirm returns nil if "need" of the other voters know of no later term, and this node still
// leads in term after their responses.
func (n *Node) confirm(ctx context.Context, term uint64, others []string, need int) error {
	if invariants.Enabled {
		defer n.options.Seam.Delay("confirm the leadership")()
	}
	if need > 0 {
		if err := n.options.Verify(ctx, term, others, need); err != nil {
			return fmt.Errorf("%w: leadership is not confirmed: %w", group.ErrNoLeader, err)
		}
	}
	buggify.Delay("raftgroup: after a majority has confirmed the term")
	if !n.leadsIn(term) {
		return group.ErrNoLeader
	}
	return nil
}

// leadsIn reports whether this node leads in term and knows of no later term. It also checks Raft's
// term, because n.leadership is updated asynchronously, and this node may already have voted for
// another candidate.
func (n *Node) leadsIn(term uint64) bool {
	return term != 0 && n.leadership.term() == term && n.raft.CurrentTerm() == term
}

// pendingCommit holds the newest commit position that the leader has reported, but that Advance
// could not pass to Raft yet. That happens when the local log has not reached the position, because
// the committed entry is still in transit to this node, or is being written.
type pendingCommit struct {
	node   *Node
	mu     sync.Mutex
	leader string
	at     group.Position
	delay  time.Duration // time until the next retry; 0 while none is scheduled
}

// initialRetryDelay is the delay before the first retry in CampaignAfter, retryCommit and
// keepCorrecting. retryCommit and keepCorrecting double the delay after each failure, up to
// Timers.Commit.
const initialRetryDelay = 2 * time.Millisecond

// Advance passes the leader's commit position to this node's Raft as an empty AppendEntries
// request, which Raft validates as usual. That lets a follower learn of a commit without waiting
// for the next entry. If the local log has not reached the position, Advance retries in the
// background. It never blocks.
func (n *Node) Advance(leader string, p group.Position) {
	if n.pending.injectCommit(leader, p) {
		return
	}
	invariants.Mark("raftgroup: a commit position cannot be passed to Raft at once")
	f := &n.pending
	f.mu.Lock()
	defer f.mu.Unlock()
	planned := f.delay > 0
	if planned && f.at.Commit >= p.Commit {
		return
	}
	f.leader, f.at, f.delay = leader, p, initialRetryDelay
	if !planned {
		time.AfterFunc(f.delay, n.pending.retryCommit)
	}
}

// retryCommit tries again to pass the commit position to Raft. After a failure, it schedules
// another try with twice the delay. It gives up when the delay reaches Timers.Commit, because the
// leader resends its commit index at that interval anyway.
func (f *pendingCommit) retryCommit() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.delay *= 2
	if f.injectCommit(f.leader, f.at) || f.delay >= f.node.options.Timers.Commit {
		f.delay = 0
		return
	}
	time.AfterFunc(f.delay, f.retryCommit)
}

// injectCommit tells the local Raft that the leader has committed its log up to p. It returns false
// if the caller should retry: either the local log has not reached p yet, or Raft's queue is full.
func (f *pendingCommit) injectCommit(leader string, p group.Position) bool {
	if f.node.injector.transport == nil || f.node.raft.CommitIndex() >= p.Commit {
		return true
	}
	return f.node.raft.LastIndex() >= p.Commit && f.node.injector.heartbeat(leader, p)
}
