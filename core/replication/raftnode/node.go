// Package raftnode is one member of a Raft group. It runs an unmodified hashicorp/raft, and
// counters the defects of that library, except those that decision 0041 leaves to the log store and
// the transport. Entries and snapshots are bytes to it.
//
// A [Node] is for everyone who observes or administers the group. Its [Owner] is for the one who
// supplies the [StateMachine] and submits entries. The guarantees of each job hold despite crashes,
// failed writes and lost messages, if the [Transport] meets its requirements. The names in
// parentheses explain how.
//
//   - Running: [New], [Owner.Start], [Owner.AwaitStart], [Node.Close], [Node.Closed]. Nothing
//     depends on a term, vote or configuration that is not stored, and the stored term never
//     decreases (voteStore, guardedLog, termFence). Close leaves no submitted entry unanswered.
//   - Writing: [Owner.AwaitLeadership], [Owner.Submit]. A follower acknowledges only entries that
//     it has stored, and catches up without further entries (follower, drivenPipeline). A failed
//     write of the log needs no restart (tailLog, corrector).
//   - Applying: [Owner.Size], [Owner.Load], [Owner.SetApplied], [Owner.Fail]. A leader serves only
//     after it has applied all earlier entries, and begins to serve at most once in a term
//     (leadership).
//   - Reading: a read is linearizable after [Node.Confirm], or after [Node.WaitApplied] for the
//     leader's [Node.ReadIndex] or [Node.TryReadIndex]. [Node.Advance] shortens that wait with the
//     leader's [Node.Position].
//   - Electing: [Node.Campaign], [Node.Compete] and [Owner.CampaignAfter] seek the leadership.
//     [Node.Transfer], [Owner.Resign] and [Owner.Suspend] give it up, the last until [Node.Resume].
//     A connected majority whose replicas may vote and can write elects a leader, even in the
//     middle of a membership change (elector, caughtUp).
//   - Changing members: a node joins by [Node.AddLearner], [Node.Ready] and [Node.Promote], and
//     leaves by [Node.Remove], [Node.MayRelease] and [Node.Release]. A node that has dropped its
//     replica or lost its disk helps to elect nobody who lacks what it acknowledged (guardedLog).
//   - Taking snapshots: [Owner.Compact], [Owner.Compacted], [Owner.Trailing], [Owner.DiscardLog],
//     [Owner.Install]. No snapshot replaces a later one, or a log that has its entries
//     (snapshotOrder, heldError).
//   - Observing: [Node.View] describes the group, but allocates and takes locks. Each remaining
//     method reports one fact, such as [Node.Leader].
//
// Raft reaches its log through guardedLog, aheadLog, tailLog and outlinedLog, in this order.
// Package integration/sim/raftsim tests the node under faults, and decision 0041 lists the tests
// that pin the library's behaviour.
package raftnode

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"ursula/core/base/invariants"
)

// Node is a member of a Raft group. Its methods may be called concurrently.
type Node struct {
	options       Options
	raft          *raft.Raft
	log           outlinedLog
	tail          *tailLog
	votes         *voteStore
	configuration configurationState
	leadership    *leadership
	leader        *leaderTracker
	elector       elector
	corrector     corrector
	injector      rpcInjector
	progress      progress
	pending       pendingCommit
	snapshotOrder snapshotOrder
	followers     followerPositions
	turns         keptTurns
	sending       atomic.Int32 // snapshots that have their turn
	check         selfCheck
	// proposalSlot is a semaphore of size one. It is held while a log entry that this node has
	// proposed is in flight, and during a leadership transfer. This has two effects:
	//   - Entries are proposed one at a time. Position relies on that to compute the read index.
	//   - A transfer does not start while an entry is in flight. That would leave the entry's
	//     outcome unknown.
	proposalSlot chan struct{}
	// arrived is the snapshot for the next Restore, or nil if Restore must read the stored one.
	arrived       atomic.Pointer[decodedSnapshot]
	stored        atomic.Bool   // a restart needs no state of a split's parent
	reconfiguring sync.Mutex    // see reconfigure
	started       chan struct{} // closed once raft is set
	done          sync.WaitGroup
	closeOnce     sync.Once
}

// New returns a node that has not started, so that the state machine can have it before Start
// restores a snapshot.
func New(o Options) Owner {
	if o.Elections == nil {
		o.Elections = new(Elections)
	}
	n := &Node{
		options: o, log: newOutlinedLog(o.Logs), leadership: newLeadership(o.Led), leader: newLeaderTracker(),
		proposalSlot: make(chan struct{}, 1), started: make(chan struct{}), check: selfCheck{group: o.Group, violations: o.Violations},
	}
	n.configuration.node, n.elector.node, n.corrector.node, n.pending.node = n, n, n, n
	n.injector = newRPCInjector(n)
	return Owner{n}
}

// Start starts the node from its stores, or from initial if that is not nil. An only voter elects
// itself at once.
func (n Owner) Start(initial *Initial) error {
	if err := n.start(n.options.config(), initial); err != nil {
		n.options.Stopped()
		return fmt.Errorf("group %d: %w", n.options.Group, err)
	}
	n.followLeader()
	n.done.Go(func() { n.leadership.follow(n.raft.LeaderCh(), n.Node) })
	if n.options.LogFull != nil {
		n.done.Go(n.compactMemoryLog)
	}
	if !n.onlyMember() {
		return nil
	}
	n.configuration.alone.Store(true)
	if err := n.elector.campaignAlone(); err != nil {
		return errors.Join(fmt.Errorf("group %d: campaign: %w", n.options.Group, err), n.Close())
	}
	return nil
}

func (n *Node) start(config *raft.Config, initial *Initial) (err error) {
	o := &n.options
	if err := n.useInitial(initial); err != nil {
		return err
	}
	if err := n.bootstrap(config); err != nil {
		return err
	}
	base, err := checkContinuity(o)
	if err != nil {
		return err
	}
	if n.votes, err = n.openVoteStore(); err != nil {
		return err
	}
	n.tail = &tailLog{LogStore: n.log, snapshots: o.Snapshots, correct: n.corrector.correct, base: base, correcting: true}
	ahead, _ := o.Transport.(aheadSender)
	logs := &guardedLog{aheadLog{n.tail, n, ahead}}
	last, err := logs.LastIndex()
	if err != nil {
		return fmt.Errorf("read log: %w", err)
	}
	n.configuration.newest.Store(last)
	n.snapshotOrder.newest.Store(base.Index)
	m := &fsm{StateMachine: o.Machine, node: n}
	snapshots := &snapshotStore{SnapshotStore: o.Snapshots, node: n}
	transport := newCheckedTransport(n, config)
	newRaft := raft.NewRaft
	if invariants.Enabled && o.Seam.Seam != nil {
		newRaft = o.Seam.NewRaft
	}
	if n.raft, err = newRaft(config, m, logs, n.votes, snapshots, transport); err != nil {
		return fmt.Errorf("start: %w", errors.Join(err, snapshots.cause(), m.restoreErr))
	}
	close(n.started)
	transport.sender.Store(n.raft)
	snapshots.setSender(n.raft)
	n.tail.open()
	if r, ok := o.Transport.(reviser); ok {
		r.ReviseRequests(n.revise)
	}
	if store, ok := o.Snapshots.(*childSnapshots); ok {
		freeze := initial.Freeze
		n.done.Go(func() { n.storeFirst(store, freeze()) })
	}
	return nil
}

// bootstrap writes the initial configuration entry of a group that has no state yet. If a crash
// interrupts the bootstrap, the next start repeats all of its writes (see bootstrapStore).
func (n *Node) bootstrap(config *raft.Config) error {
	o := &n.options
	if len(o.Bootstrap) == 0 {
		return nil
	}
	stable := bootstrapStore{o.Stable}
	existing, err := raft.HasExistingState(o.Logs, stable, o.Snapshots)
	if err != nil {
		return fmt.Errorf("read state: %w", err)
	}
	if existing {
		return nil
	}
	var first raft.Configuration
	for _, id := range o.Bootstrap {
		first.Servers = append(first.Servers, raft.Server{ID: raft.ServerID(id), Address: raft.ServerAddress(id)})
	}
	if err := raft.BootstrapCluster(config, o.Logs, stable, o.Snapshots, o.Transport, first); err != nil {
		return fmt.Errorf("bootstrap: %w", err)
	}
	return nil
}

// bootstrapStore is a stable store that reports a stored term of 1 as 0. To create a group, Raft
// first stores term 1 and then the initial configuration entry. After a crash between the two
// writes, Raft would see the term and consider the group created, although it has no voters. Hiding
// the term makes Raft repeat both writes. No vote can have been cast in the hidden term, because
// the first election is for term 2.
type bootstrapStore struct{ raft.StableStore }

const bootstrapTerm = 1

// GetUint64 implements raft.StableStore.
func (s bootstrapStore) GetUint64(key []byte) (uint64, error) {
	value, err := s.StableStore.GetUint64(key)
	if value == bootstrapTerm {
		value = 0
	}
	return value, err
}

// Close stops the node. It waits for proposals, barriers and membership changes in flight before it
// shuts Raft down, because Raft's shutdown discards committed entries that are not applied yet, and
// never answers their proposers.
//
// The entry in flight may never commit: the followers may have no disk space for it, but still
// answer heartbeats, so that this node stays the leader. To avoid waiting forever, Close stops the
// transport after Timers.Lease. The leader then loses contact with its followers, steps down, and
// fails the entry.
func (n *Node) Close() (err error) {
	n.closeOnce.Do(func() {
		stuck := time.AfterFunc(n.options.Timers.Lease, n.stopTransport)
		defer stuck.Stop()
		n.options.Drain()
		close(n.leadership.closed)
		n.tail.close()
		n.done.Wait()
		n.stopTransport()
		n.proposalSlot <- struct{}{} // Raft never answers a transfer still queued at its shutdown
		defer func() { <-n.proposalSlot }()
		n.awaitChanges()
		err = n.raft.Shutdown().Error()
		n.leadership.set(0)
		n.options.Stopped()
	})
	return err
}

// Closed returns a channel that Close closes.
func (n *Node) Closed() <-chan struct{} { return n.leadership.closed }

func (n *Node) stopTransport() {
	if to, ok := n.options.Transport.(waitingTransport); ok {
		to.Quit()
	}
}

// reconfigure changes Raft's configuration. It does not block.
func (n *Node) reconfigure(change func(*raft.ReloadableConfig)) error {
	n.reconfiguring.Lock()
	defer n.reconfiguring.Unlock()
	c := n.raft.ReloadableConfig()
	change(&c)
	return n.raft.ReloadConfig(c)
}
