// Package group is the interface between the protocol and replication. A group is a set of streams
// that accepts commands and exposes its state for reading.
//
// The package owns the Engine contract and the parts that all engines share: the Replica, which is
// a stream.Machine with one writer and many readers, and the Batcher, which packs waiting commands
// into one log entry without adding delay.
//
// Invariants:
//   - a Result is returned only after the command has been applied on this node, and is as durable
//     as the engine promises;
//   - readers of a Replica never see a command that is not committed;
//   - after an error that wraps ErrUnknownOutcome, the command may still take effect: nothing is
//     undone, and a retry may execute it twice unless the client has made it idempotent;
//   - no lock is held while waiting for disk or network.
//
// The engines are in memgroup and raftgroup, and their shared acceptance suite is in grouptest. The
// package knows nothing about HTTP.
package group

import (
	"context"
	"errors"

	"ursula/core/base/rpc"
	"ursula/core/stream"
)

// Errors of a failed proposal.
var (
	// ErrOverloaded reports that the proposal queue, or the queue of calls to the leader, is full.
	// The command was not executed.
	ErrOverloaded = errors.New("too many commands wait for the group")
	// ErrNoSpace reports that the Raft log's disk is full. The command was not executed.
	ErrNoSpace = errors.New("no space left for the group's log")
	// ErrNoLeader reports that no leader was found in time. The command was not executed.
	ErrNoLeader = errors.New("group has no leader")
	// ErrUnknownOutcome reports that the command may or may not take effect.
	ErrUnknownOutcome = errors.New("outcome of the command is unknown")
	// ErrShutdown reports that the engine is closed. The command was not executed.
	ErrShutdown = errors.New("group is shut down")
)

// MissedLeader reports whether a request did not reach a leader, because there was none or the
// transport was busy. The request had no effect, and can be retried after a pause.
func MissedLeader(err error) bool { return errors.Is(err, ErrNoLeader) || errors.Is(err, rpc.ErrBusy) }

// Engine replicates the commands of one group. All methods may be called
// concurrently.
type Engine interface {
	// Propose replicates a command, applies it, and returns its result. If the state machine
	// refuses the command, the reason is in Result.Err, and the error is nil. A non-nil error means
	// either that the command was not executed, or that its outcome is unknown.
	//
	// The caller must not modify c or its data during the call. If Propose returns an error, the
	// caller must never modify them again, because the engine may still be using them.
	Propose(ctx context.Context, c *stream.Command) (stream.Result, error)
	// Begin is the asynchronous form of Propose (see Batcher.Begin). It never waits for an election
	// or forwards: if this node is not the leader, it returns ErrNoLeader.
	Begin(proposals []*Proposal, reply Reply) error
	// Confirm prepares a linearizable read of the Replica. It returns nil once both of these hold:
	//   - This node is confirmed as the leader.
	//   - This node has applied every command that was acknowledged, or visible on any replica,
	//     before the call.
	//
	// If it cannot establish that, it returns ErrNoLeader.
	Confirm(ctx context.Context) error
	// Replica is the state of the group on this node.
	Replica() *Replica
	// Leads reports whether this node is the leader. The answer may be slightly out of date.
	Leads() bool
	// Term returns the Raft term in which this node leads, or 0 if it is not the leader. A term has
	// at most one leader, and a process that stops leading never leads again in the same term.
	Term() uint64
	// Compact takes a snapshot and shortens the log. It does not block proposals. It returns nil
	// when there is nothing to do.
	Compact(ctx context.Context) error
	// Close stops the engine. Proposals that are still waiting return an error.
	Close() error
}

// Position describes a group's leader at one moment: its term, and how far it had committed its
// log. It is unrelated to a position in a stream.
//
// ReadIndex is lower than Commit if the last committed entry has no commands, like a membership
// change. A read must wait for ReadIndex and not for Commit, because such an entry never advances a
// replica's applied index.
type Position struct {
	Term      uint64
	Commit    uint64 // index of the last committed entry; that entry's term is Term
	ReadIndex uint64 // index of the last committed entry with commands
}
