package raftgroup

import (
	"context"
	"io"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"ursula/core/base/trace"
	"ursula/core/replication/group"
	"ursula/core/stream"
	"ursula/core/stream/slot"
)

// Transport carries a group's messages to the other voters. A request to append tells
// of no commit beyond its own last entry: Raft takes whatever a follower has up to a
// leader's commit for the leader's own, but only what was compared is.
type Transport = raft.Transport

// Options are what an engine is made of. Observer, Logger and OnFatal are
// required.
type Options struct {
	Group  uint32
	NodeID string // this node; also its address: the transport resolves ids
	// Logs, Stable and Snapshots are given together, or left out together: then
	// they are in memory, and end with the engine.
	Logs      raft.LogStore
	Stable    raft.StableStore
	Snapshots raft.SnapshotStore
	// Transport reaches the other voters. It may be left out where there will
	// be none.
	Transport raft.Transport
	// Bootstrap begins the group with these voters if it has no state yet. All of
	// them must be given the same ones.
	Bootstrap []string
	// Share is the slots of a group that has no state yet. Left out, it has all.
	Share slot.Share
	// Half is the state that a group begins with if it has no snapshot yet: what another one
	// gave away. Its log continues there.
	Half *stream.Half
	// Split is told of each state that this group gives away, and again after a restart while
	// the group keeps it. It is called by the goroutine that applies entries and must not
	// block. Nil where groups are never split.
	Split func(*stream.Half)
	// Cache is where the entries of idle streams go. It needs Snapshots whose ids ascend. Nil keeps all in memory.
	Cache  *group.Cache
	Repair Repair
	// Timers are those of a lone voter when left out.
	Timers Timers
	// Verify is required where there may be other voters.
	Verify Verify
	// BatchBytes bounds an entry of more than one command; 0 leaves it to the
	// batcher.
	BatchBytes int
	// TrailingLogs is how many entries stay after a snapshot, for followers that
	// are a little behind.
	TrailingLogs uint64
	// Clock stamps the commands that had to wait for an election, in Unix
	// milliseconds. Optional.
	Clock func() int64
	// Pace is group.Batcher's: it waits while the log is busy with other groups'
	// entries. Optional.
	Pace func()
	// Reserve admits an entry of about n bytes to the journal. It returns an
	// error that wraps group.ErrNoSpace when there is no room. Optional.
	Reserve func(n int) error
	// FirstCommand returns a command that each leadership commits after its barrier and before it
	// serves. It gets the state at that point, which it must not change or keep. Optional.
	FirstCommand func(*stream.Machine, Start) *stream.Command
	// LeaderChanged is told when another node leads than the last one that did, this one or
	// not. It is called from Raft's goroutines and must not block. May be nil.
	LeaderChanged func()
	// Committed is told of each entry before it is applied, which may take a while. It must not block. Optional.
	Committed func()
	// Silent is told of a leader that this node has not heard for as long as Timers
	// allow. It must not block. Optional.
	Silent   func(leader string)
	Observer group.Observer
	Tracer   trace.Tracer // optional: nil follows nothing
	Logger   *slog.Logger
	// OnFatal is told when the group cannot go on: a committed entry that this
	// build cannot read, or a damaged index that nothing can repair.
	OnFatal func(error)
}

const (
	maxAppendEntries = 64
	never            = 1000 * time.Hour
)

func (o Options) withDefaults() Options {
	if o.Logs == nil {
		snapshots := raft.NewInmemSnapshotStore()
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

func (o *Options) config(notify chan<- bool) *raft.Config {
	c := raft.DefaultConfig()
	c.LocalID = raft.ServerID(o.NodeID)
	c.HeartbeatTimeout = o.Timers.Heartbeat
	c.ElectionTimeout = o.Timers.Election
	c.LeaderLeaseTimeout = o.Timers.Lease
	c.CommitTimeout = o.Timers.Commit
	c.MaxAppendEntries = maxAppendEntries
	c.TrailingLogs = o.TrailingLogs
	// core/storage/journal/shard asks for snapshots, for it watches the journal's size.
	c.SnapshotInterval = never
	c.SnapshotThreshold = 1 << 62
	c.NotifyCh = notify
	c.NoLegacyTelemetry = true
	c.Logger = newLogger(o.Logger.With("group", o.Group))
	return c
}

// newLogger hands Raft's errors to slog, line by line.
func newLogger(to *slog.Logger) hclog.Logger {
	return hclog.New(&hclog.LoggerOptions{
		Name: "raft", Level: hclog.Error, Output: lineWriter{to}, DisableTime: true,
	})
}

// unreachablePeerMessages begins what Raft says, for each group and attempt, while another
// node cannot be reached. The transport says it once.
func unreachablePeerMessages() []string {
	return []string{"failed to heartbeat to", "failed to appendEntries to", "failed to make requestVote RPC",
		"failed to make requestPreVote RPC", "failed to pipeline appendEntries", "failed to start pipeline replication",
		"failed to send snapshot to", "failed to install snapshot", "unable to connect to"}
}

type lineWriter struct{ to *slog.Logger }

var _ io.Writer = lineWriter{}

// Write implements io.Writer.
func (w lineWriter) Write(line []byte) (int, error) {
	n := len(line)
	for len(line) > 0 && line[len(line)-1] == '\n' {
		line = line[:len(line)-1]
	}
	said := string(line)
	level := slog.LevelWarn
	if slices.ContainsFunc(unreachablePeerMessages(), func(t string) bool { return strings.Contains(said, t) }) {
		level = slog.LevelDebug
	}
	w.to.Log(context.Background(), level, said)
	return n, nil
}

// Timers of a group. They are long because a starved host misses short ones and
// then elects for nothing.
type Timers struct {
	Heartbeat time.Duration // of silence until a follower campaigns
	Election  time.Duration
	Lease     time.Duration // without a majority until a leader steps down
	Commit    time.Duration // until an idle leader repeats what is committed
}

// One voter needs none of the timers in practice.
func singleVoterTimers() Timers {
	return Timers{
		Heartbeat: 2 * time.Second, Election: 2 * time.Second,
		Lease: 1500 * time.Millisecond, Commit: 200 * time.Millisecond,
	}
}

// heartbeatPerGroup lets the heartbeats of a cluster grow with its groups only up
// to some 1400 a second for two followers, which is a few percent of a core.
const heartbeatPerGroup = 10 * time.Millisecond

// TimersFor returns the timers of a cluster that began with so many groups. A leader sends
// a heartbeat every tenth to fifth of Heartbeat for each group and follower, so
// that the cost of idle groups would grow with their number. Leaders that end are
// replaced without waiting for the timers (core/replication/election), and followers hear of
// commits at once by other ways; so both are for those who missed it.
//
// Groups that come of splits do not count: they are spread over more nodes, or so large
// that a node has few. All nodes must have the same timers, whenever they started: a
// follower with short ones would miss the heartbeats of a leader with long ones.
func TimersFor(groups int) Timers {
	heartbeat := max(1200*time.Millisecond, time.Duration(groups)*heartbeatPerGroup)
	return Timers{
		Heartbeat: heartbeat, Election: heartbeat,
		Lease: heartbeat * 5 / 6, Commit: heartbeat / 2,
	}
}

// Contact is how long a follower may have to wait for its leader's next heartbeat:
// that is sent every tenth to fifth of the silence, and may wait for those of
// other groups.
func (t Timers) Contact() time.Duration { return t.Heartbeat/5 + 250*time.Millisecond }
