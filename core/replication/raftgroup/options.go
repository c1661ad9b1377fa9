package raftgroup

import (
	"context"
	"log/slog"
	"time"

	"github.com/hashicorp/raft"

	"ursula/core/base/buggify"
	"ursula/core/base/invariants"
	"ursula/core/base/pacer"
	"ursula/core/base/trace"
	"ursula/core/replication/group"
	"ursula/core/replication/raftnode"
	"ursula/core/stream"
	"ursula/core/stream/slot"
)

// These types of the node are part of the engine's API.
type (
	Elections = raftnode.Elections
	End       = raftnode.End
	Start     = raftnode.Start
	Timers    = raftnode.Timers
	Transport = raftnode.Transport
	Verify    = raftnode.Verify
	View      = raftnode.View
)

// Options configures an Engine. Observer, Logger and OnFatal are required.
type Options struct {
	Group  uint32
	NodeID string // id of this node; Raft also uses it as the address, which the transport resolves
	// Logs, Stable and Snapshots must be all set or all nil. If nil, the engine uses in-memory
	// stores, which are lost when it closes.
	Logs      raft.LogStore
	Stable    raft.StableStore
	Snapshots raft.SnapshotStore
	// Transport connects to the other members. It may be nil if the group will never have any.
	Transport raft.Transport
	// Share is the set of slots (hash ranges of stream names) that the group owns initially. It is
	// ignored once the replicated state records the group's slots. The default is all slots.
	Share slot.Share
	// Child is the group's initial state if the group is the child of a split, and nil otherwise.
	// It is used only until the child has a Raft snapshot. The child's log indexes continue the
	// parent's: its first entry follows the index of the OpSplit.
	Child *stream.Child
	// Split is called after each split of this group, with the child's initial state. It runs on
	// the goroutine that applies entries, and must not block. It may be nil if groups are never
	// split.
	//
	// Split may be called more than once for the same split. The child's initial state remains part
	// of this group's state until all of the child's voters have stored it. If the node restarts
	// before that, it calls Split again.
	Split func(*stream.Child)
	// Cache lets the replica move the entries of idle streams from memory to the stream index. If
	// Cache is nil, all entries stay in memory.
	//
	// If Cache is set, the store in Snapshots must assign ids that sort from oldest to newest. The
	// engine compares ids to find the snapshots that a new one replaces, and then releases their
	// index tables.
	Cache  *group.Cache
	Repair Repair
	// Memory bounds what the replicas of a node need to follow their logs. Optional.
	Memory *Memory
	// Timers holds Raft's timeouts. If it is not set, the engine uses values that suit a group with
	// a single voter.
	Timers Timers
	// BatchBytes limits the size of an entry with several commands. 0 selects the batcher's
	// default.
	BatchBytes int
	// Clock returns the time in Unix milliseconds. If a command had to wait for an election, its
	// timestamp is stale, and the engine sets it again from Clock. Optional.
	Clock func() int64
	// Pace is called before each log entry is formed (see group.Batcher.Pace). It should block
	// while the journal (the on-disk log that groups share) is writing entries of other groups, so
	// that more commands can join the entry. Optional.
	Pace func()
	// Ticker bounds the rate of log entries while the node is busy. Optional.
	Ticker *group.Ticker
	// Reserve reserves journal space for an entry of about n bytes. It returns an error that wraps
	// group.ErrNoSpace if the disk is full. Optional.
	Reserve func(n int) error
	// FirstCommand returns the command that a newly elected leader commits after it has applied all
	// earlier entries, and before it serves requests. The function must not modify or keep the
	// state machine that it is given. Optional.
	FirstCommand func(*stream.Machine, Start) *stream.Command
	// MayHaveLost reports whether the leader that was elected in a term may lack an acknowledged
	// entry. It then commits stream.Machine.RenewalCommands with FirstCommand. MayHaveLost may
	// block, and is called again after an error. Optional.
	MayHaveLost func(ctx context.Context, leader *Engine, term uint64) (bool, error)
	// Committed is called for each committed log entry with commands. The call comes before the
	// entry is applied, so that a slow apply does not delay it. It must not block. Optional.
	Committed func()
	Observer  group.Observer
	Tracer    trace.Tracer // nil disables tracing
	Logger    *slog.Logger
	// OnFatal is called when the group cannot continue. Examples are a committed entry that this
	// build cannot decode, and a damaged stream index that cannot be repaired.
	OnFatal func(error)
	// Seam delays and fails the calls of the engine and of Raft. Only builds with the tag
	// "invariants" use it. Optional.
	Seam buggify.Seam

	// See raftnode.Options for these.
	Bootstrap     []string
	Pacer         *pacer.Pacer
	Elections     *Elections
	Verify        Verify
	TrailingLogs  uint64
	TrailingBytes func() int64
	LeaderChanged func()
	Silent        func(leader string)
	Violations    *invariants.Violations
}

// Stores returns the options that raftnode needs for a replica that is not open.
func (o *Options) Stores() *raftnode.Options {
	return &raftnode.Options{Logs: o.Logs, Stable: o.Stable, Snapshots: o.Snapshots}
}

func (o Options) withDefaults() Options {
	if o.Logs == nil {
		snapshots := newMemorySnapshots()
		log := newMemoryLog(snapshots)
		o.Logs, o.Stable, o.Snapshots = log, log, snapshots
	}
	if o.Transport == nil {
		_, o.Transport = raft.NewInmemTransport(raft.ServerAddress(o.NodeID))
	}
	if o.Share.Empty() {
		o.Share = slot.All()
	}
	if o.Timers == (Timers{}) {
		o.Timers = singleVoterTimers()
	}
	return o
}

func (o *Options) index() *stream.Index {
	if o.Cache == nil {
		return nil
	}
	return o.Cache.Index
}

// singleVoterTimers returns the timers to use if Options.Timers is not set. They are meant for a
// group with a single voter. Such a group has no competing candidates, so the values hardly matter.
func singleVoterTimers() Timers {
	return Timers{
		Heartbeat: 2 * time.Second, Election: 2 * time.Second,
		Lease: 1500 * time.Millisecond, Commit: 200 * time.Millisecond,
	}
}

// heartbeatPerGroup is how much each group of a cluster adds to the heartbeat timeout (see
// TimersFor). Raft sends each follower about 7 heartbeats per timeout. The timeout grows in
// proportion to the number of groups, so the cluster's total heartbeat rate stays bounded. With n
// groups of two followers each, the cluster sends about n*2*7 heartbeats per n*10 ms, which is 1400
// a second. That costs a few percent of a core.
const heartbeatPerGroup = 10 * time.Millisecond

// TimersFor returns the Raft timers for a cluster that was created with the given number of groups.
// The heartbeat and election timeouts are a second or more, because an overloaded host would exceed
// shorter ones and start needless elections.
//
// More groups get longer timers. Raft sends 5 to 10 heartbeats per Timers.Heartbeat to each
// follower of each group, so with fixed timers, the cost of idle groups would grow with their
// number. Long timers rarely delay anything: core/replication/election replaces a failed leader
// before they fire, and followers learn of commits at once, through raftnode.Node.Advance.
//
// Pass the initial number of groups, even if splits have added more since. All nodes must use the
// same timers, no matter when they started: a follower with short timers would time out between the
// heartbeats of a leader with long timers.
//
// So the timers do not grow with splits, and each split adds heartbeats. Each node still gets few
// heartbeats, because groups are split for one of two reasons. Either the cluster has grown, and
// the groups are spread over more nodes. Or the groups are so large that each node holds only a few
// groups.
func TimersFor(groups int) Timers {
	heartbeat := max(1200*time.Millisecond, time.Duration(groups)*heartbeatPerGroup)
	return Timers{
		Heartbeat: heartbeat, Election: heartbeat,
		Lease: heartbeat * 5 / 6, Commit: heartbeat / 2,
	}
}
