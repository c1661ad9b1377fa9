// Package group is the seam between the protocol and replication: a group of
// streams that takes commands and shows its state.
//
// It owns the Engine contract and what every engine is built from: the Replica,
// which is a stream.Machine with one writer and many readers, and the Batcher,
// which packs the commands that wait into one log entry without adding delay.
//
// Invariants:
//   - a Result is returned only after the command is as durable as the engine
//     promises, and after it was applied here;
//   - readers of a Replica never see a command that is not committed;
//   - an error from Propose that wraps ErrUnknownOutcome means "perhaps":
//     nothing is undone, and only the client can make the retry safe;
//   - no lock is held while waiting for disk or network.
//
// The engines are in memgroup and raftgroup, the acceptance suite that all of
// them pass in grouptest. The package does not know HTTP.
package group

import (
	"context"
	"errors"

	"ursula/core/stream"
)

// Why a proposal did not go through.
var (
	// ErrOverloaded says that as many commands wait as may. Nothing happened.
	ErrOverloaded = errors.New("too many commands wait for the group")
	// ErrNoSpace says that the journal has no room. Nothing happened.
	ErrNoSpace = errors.New("no space left for the group's log")
	// ErrNoLeader says that no leader was known in time. Nothing happened.
	ErrNoLeader = errors.New("group has no leader")
	// ErrUnknownOutcome says that the command may or may not take effect.
	ErrUnknownOutcome = errors.New("outcome of the command is unknown")
	// ErrShutdown says that the engine is closed. Nothing happened.
	ErrShutdown = errors.New("group is shut down")
)

// Engine replicates the commands of one group. All methods may be called
// concurrently.
type Engine interface {
	// Propose replicates and applies a command and returns its result. The
	// command's own refusal is in Result.Err; an error here means that it was
	// not, or perhaps not, carried out. c and what it refers to belong to the
	// engine until Propose returns nil, and for good after an error.
	Propose(ctx context.Context, c *stream.Command) (stream.Result, error)
	// Confirm returns nil once this node is known to lead and to have applied
	// everything acknowledged or visible on any replica before the call: a read of the
	// Replica that follows is linearizable. ErrNoLeader otherwise.
	Confirm(ctx context.Context) error
	// Replica is the state of the group on this node.
	Replica() *Replica
	// Leads reports whether this node led the group a moment ago.
	Leads() bool
	// Term is the term in which this node leads, 0 when it does not. No two
	// nodes lead in one term, and no process leads twice in one.
	Term() uint64
	// Compact takes a snapshot and shortens the log. It does not hold up
	// proposals. It returns nil when there is nothing to do.
	Compact(ctx context.Context) error
	// Close stops the engine. Proposals that wait fail.
	Close() error
}

// Position is the progress of a group's leader at one moment.
type Position struct {
	Term      uint64
	Commit    uint64 // index of the last committed entry, which is of this term
	ReadIndex uint64 // index of the last committed entry with commands
}
