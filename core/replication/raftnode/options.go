package raftnode

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"ursula/core/base/invariants"
	"ursula/core/base/pacer"
	"ursula/core/replication/group"
	"ursula/core/replication/raftseam"
)

// Transport carries a group's messages to the other voters.
//
// In each AppendEntries request, the transport must cap the commit index at the index of the
// request's last entry. A request verifies the follower's log only up to that entry. Beyond it, the
// follower may still have entries that differ from the leader's, and without the cap it could
// commit them.
//
// In a group with several members, it must also implement responder, reviser and
// injectableTransport, and treat heldError as a success. The node does not check that.
type Transport = raft.Transport

// Options configures a Node. Fields are required unless they say otherwise.
type Options struct {
	Group     uint32
	NodeID    string // the node's id and address, which the transport resolves
	Logs      raft.LogStore
	Stable    raft.StableStore
	Snapshots raft.SnapshotStore
	Transport Transport
	Timers    Timers
	Machine   StateMachine
	Logger    *slog.Logger
	// Dropping reports whether Machine skips committed entries. The node then does not begin to
	// serve.
	Dropping func() bool
	Led      func(leads bool) // called when the node begins or ceases to serve as the leader
	OnFatal  func(error)      // called when the node cannot continue
	Closing  context.Context  // ends the retries of requests to followers
	// Drain is the first step of Close. It must cancel Closing, and wait for the calls of Submit.
	Drain   func()
	Stopped func() // the last step of Close, or of a failed Start
	// Bootstrap lists the initial voters, for a group that has no state yet. Every initial voter
	// must be given the same list. Optional.
	Bootstrap []string
	// Pacer paces the snapshots that are sent to learners. Optional.
	Pacer *pacer.Pacer
	// Elections is where the node counts campaigns, won elections and leader changes. Several nodes
	// may share the same counters. Optional.
	Elections *Elections
	// Verify asks other voters to confirm that this node is still the leader. It is required unless
	// this node will always be the group's only voter.
	Verify Verify
	// TrailingLogs is how many of the newest entries stay in the log when a Raft snapshot is taken,
	// for followers that lag slightly.
	TrailingLogs uint64
	// TrailingBytes returns how large those entries may be together at the moment, because the
	// journal would copy them again and again. The newest entry always stays. Optional.
	TrailingBytes func() int64
	// LeaderChanged is called when the leader changes to a different node, which may be this one.
	// It runs on Raft's goroutines and must not block. Optional.
	LeaderChanged func()
	// Silent is called when this node has not heard from its leader for Timers.Heartbeat. It must
	// not block. Optional.
	Silent func(leader string)
	// Violations records when the replica sees one of Raft's rules broken. Optional.
	Violations *invariants.Violations

	// FirstEntry returns the entry that a new leader commits before it serves. It is optional.
	// After an error it is called again, for as long as the leadership lasts.
	FirstEntry func(Start) ([]byte, error)
	Timings    func(entry []byte) *group.Timings // returns nil unless the entry is traced; optional
	// LogFull requests a snapshot to shorten an in-memory log. It is optional.
	LogFull <-chan struct{}
	Seam    raftseam.Seam // optional
}

const (
	maxAppendEntries = 64
	never            = 1000 * time.Hour
)

// Timers holds the Raft timeouts of a group.
type Timers struct {
	Heartbeat time.Duration // time without a leader's message until a follower campaigns
	Election  time.Duration
	Lease     time.Duration // time without contact to a majority until a leader steps down
	Commit    time.Duration // time until an idle leader resends its commit index
}

// Contact returns the longest gap that a follower normally sees between two heartbeats of a healthy
// leader. It is much shorter than t.Heartbeat, which is the follower's timeout: the leader sends at
// least five heartbeats in that time. Contact adds a margin, because a heartbeat may queue behind
// those of other groups.
func (t Timers) Contact() time.Duration { return t.Heartbeat/5 + 250*time.Millisecond }

func (o *Options) config() *raft.Config {
	c := raft.DefaultConfig()
	c.LocalID = raft.ServerID(o.NodeID)
	c.HeartbeatTimeout = o.Timers.Heartbeat
	c.ElectionTimeout = o.Timers.Election
	c.LeaderLeaseTimeout = o.Timers.Lease
	c.CommitTimeout = o.Timers.Commit
	c.MaxAppendEntries = maxAppendEntries
	c.TrailingLogs = o.TrailingLogs
	// Disable Raft's automatic snapshots. Instead, core/storage/journal/shard requests a snapshot
	// when the journal has grown too large.
	c.SnapshotInterval = never
	c.SnapshotThreshold = 1 << 62
	c.ShutdownOnRemove = false // the node may be added again before it drops its replica
	c.NoLegacyTelemetry = true
	c.Logger = newLogger(o.Logger.With("group", o.Group))
	return c
}

// newLogger returns a logger that forwards Raft's errors to slog, line by line.
func newLogger(to *slog.Logger) hclog.Logger {
	return hclog.New(&hclog.LoggerOptions{
		Name:        "raft",
		Level:       hclog.Error,
		Output:      lineWriter{to},
		DisableTime: true,
	})
}

// repeatedMessages lists the messages that Raft logs while a node is unreachable or cannot store
// entries. Each group repeats them on every retry. They are demoted to debug level, because the
// transport or the journal logs the cause once.
func repeatedMessages() []string {
	return []string{"failed to heartbeat to", "failed to appendEntries to", "failed to make requestVote RPC",
		"failed to make requestPreVote RPC", "failed to pipeline appendEntries", "failed to start pipeline replication",
		"failed to send snapshot to", "failed to install snapshot", "unable to connect to", "failed to append to logs"}
}

type lineWriter struct{ to *slog.Logger }

// Write implements io.Writer.
func (w lineWriter) Write(line []byte) (int, error) {
	n := len(line)
	for len(line) > 0 && line[len(line)-1] == '\n' {
		line = line[:len(line)-1]
	}
	message := string(line)
	level := slog.LevelWarn
	if slices.ContainsFunc(repeatedMessages(), func(t string) bool { return strings.Contains(message, t) }) {
		level = slog.LevelDebug
	}
	w.to.Log(context.Background(), level, message)
	return n, nil
}
