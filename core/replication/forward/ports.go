// Package forward lets every node serve every group: locally if the node is the group's leader, and
// otherwise with one hop to the leader.
//
// It owns the engine that a node's requests go through, the calls between nodes, and their encoding
// (docs/internals/formats/forward.md). A write is forwarded as a command. The leader checks that it
// can accept the command, and then timestamps and proposes it. A read asks the leader for the read
// index, and is served from the local replica once the replica has applied that index. For a group
// without a local replica (Remote), the leader returns the locations of the requested bytes (a
// stream.Plan), and this node builds the response.
//
// The errors listed in wire.go can be tested with errors.Is even if another node returned them.
//
// Invariants:
//   - the node that receives a call serves or rejects it, and never forwards it again;
//   - a command with an unknown outcome is resent only if the group would detect the duplicate;
//   - no request waits for a leader after its context has ended, except that a read may keep
//     waiting for up to 20 ms (hedgeDelay).
//
// The package knows nothing about elections, the transport of calls, or HTTP.
package forward

import (
	"context"
	"time"

	"ursula/core/replication/group"
	"ursula/core/stream"
)

// Local is this node's replica of a group. Engine calls its Propose for each attempt on this node,
// also for a command that went to another leader first. So Propose must run the checks that only a
// leader makes.
type Local interface {
	group.Engine
	// Leader returns the leader's id, or "" if none is known. changed is closed when the leader may
	// have changed.
	Leader() (id string, changed <-chan struct{})
	// LeaderReplaced returns a channel that is closed once a node other than the given one is known
	// to lead.
	LeaderReplaced(id string) <-chan struct{}
	// Hears reports whether this node is the leader, or has heard from the leader within the given
	// duration.
	Hears(within time.Duration) bool
	// TryReadIndex is the non-blocking form of ReadIndex. It succeeds only if this node is the
	// leader and need not ask other nodes to confirm its leadership. It need not ask if it forms a
	// majority together with voter, the follower that sent the request.
	TryReadIndex(voter string, term uint64) (p group.Position, ok bool)
	// ReadIndex serves a follower's read-index request. The parameters voter and term are the
	// follower's id and its current term. The returned position covers everything committed before
	// the follower sent the request. ReadIndex returns an error unless this node leads.
	ReadIndex(ctx context.Context, voter string, term uint64) (group.Position, error)
	Progress
}

// Progress is the part of a replica that keeps followers up to date with commits. On a leader, the
// methods Position and Idle tell which commit index to send to the followers, and whether to send
// it. On a follower, the methods Advance and WaitApplied catch up to that index.
type Progress interface {
	CurrentTerm() uint64
	// Position returns this replica's term, commit index and read index, and whether this node
	// leads.
	Position() (p group.Position, leads bool)
	// Idle reports whether p.Commit is the last index of the leader's log, and no command waits for
	// a tick. If so, no entry is about to carry the commit index to the followers.
	Idle(p group.Position) bool
	// Advance tells a follower's Raft that the leader has committed its log up to p.Commit. Raft
	// commits that far only if the follower's entry at p.Commit has the term p.Term, and the
	// follower knows of no later term.
	Advance(leader string, p group.Position)
	// Applied returns the log index of the last command that this replica has applied.
	Applied() uint64
	WaitApplied(ctx context.Context, index uint64) error
}

// Node answers the calls of other nodes from its own replicas.
type Node interface {
	// Local returns the replica of a group, nil if this node has none.
	Local(group uint32) Local
	// ProposeHere proposes a command to this node's own replica of the group, and never forwards
	// it. It first checks that the node can accept the command (admission), and sets the command's
	// timestamp.
	ProposeHere(ctx context.Context, group uint32, c *stream.Command) (stream.Result, error)
	// BeginHere is the asynchronous form of ProposeHere, for commands that share a log entry. If
	// proposing a command might block, its outcome is ErrWaits, and so is that of the later
	// commands for the same stream.
	//
	// If BeginHere returns an error, no command was executed, and reply is not called. The error is
	// group.ErrNoLeader if this node is not the leader, and ErrWaits if all commands might block.
	BeginHere(group uint32, proposals []group.Proposal, reply group.Reply) error
	// DriveHere finishes creating a fork that is not visible yet, in a group that this node leads.
	DriveHere(ctx context.Context, name stream.Name, f *stream.Fork) (stream.Result, error)
	// PlanHere answers a query from this node's replica of a group.
	PlanHere(ctx context.Context, group uint32, q *Query) (stream.Plan, error)
	// ListHere lists streams or metadata entries from this node's replica of a group.
	ListHere(ctx context.Context, l *List) (Listed, error)
	// ReleaseHere returns a nil error if the given node may drop its replica of a group that this
	// node leads. It also returns the group's commit position, which a candidate's log must reach
	// to get that node's vote from then on.
	ReleaseHere(ctx context.Context, group uint32, node string) (group.Position, error)
	// AgreeToVote returns nil if the leader may promote this node to a voter of the group. For
	// that, this node must have a replica that is ready to vote and is not being dropped.
	AgreeToVote(group uint32) error
	// PreparedToSplit returns an error if this node's replica would still have to read its index to
	// apply the group's planned split.
	PreparedToSplit(group uint32) error
	// Clock returns this node's time in Unix milliseconds.
	Clock() int64
}
