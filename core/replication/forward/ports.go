// Package forward lets every node answer for every group: locally where this
// node leads, and otherwise in one hop to the node that does.
//
// It owns the engine that a node's requests go through, the calls between nodes
// that this takes, and their encoding (docs/internals/formats/forward.md). A write travels
// as its command; the leader's node stamps its clock, admits and proposes it. A
// read travels as the question how far the leader is; it is answered from this
// node's own replica once that is as far. Of a group without a replica here
// (Remote) the leader plans the read, and this node makes the page.
//
// An error means the same on both sides: wire.go has the list of those that travel.
//
// Invariants:
//   - a call is answered by the node that it reached, or refused: it is never
//     forwarded again;
//   - a command whose outcome is unknown is sent again only if the group would
//     recognise it;
//   - nothing waits for a leader longer than its context, but for the 20 ms in which
//     an answer to a read's question is not late yet.
//
// The package does not know how leaders are chosen, what carries the calls, or
// HTTP.
package forward

import (
	"context"
	"time"

	"ursula/core/replication/group"
	"ursula/core/stream"
)

// Local is this node's replica of a group.
type Local interface {
	group.Engine
	// Leader names the node that leads, "" if none is known. changed is closed when that may
	// have changed.
	Leader() (id string, changed <-chan struct{})
	// LeaderReplaced returns a channel that is closed once a node other than id is known to lead.
	LeaderReplaced(id string) <-chan struct{}
	// Hears reports whether this node leads, or has heard from the leader within a time.
	Hears(within time.Duration) bool
	// TryReadIndex is ReadIndex if the voter's vote is enough, which ok reports. It does not wait.
	TryReadIndex(voter string, term uint64) (p group.Position, ok bool)
	// ReadIndex returns a position that covers everything committed before voter confirmed
	// that it knows of no later term. It returns an error unless this node leads.
	ReadIndex(ctx context.Context, voter string, term uint64) (group.Position, error)
	Progress
}

// Progress is how a follower keeps up with what a leader says of itself.
type Progress interface {
	CurrentTerm() uint64
	// Position is how far this node is as a leader.
	Position() (p group.Position, leads bool)
	// Idle reports that nothing is under way that will tell followers of p.
	Idle(p group.Position) bool
	// Advance takes over the leader's commit index as far as Raft agrees.
	Advance(leader string, p group.Position)
	// Applied is the index of the last command applied here.
	Applied() uint64
	WaitApplied(ctx context.Context, index uint64) error
}

// Node answers the calls of other nodes from its own replicas.
type Node interface {
	// Local returns the replica of a group, nil if this node has none.
	Local(group uint32) Local
	// ProposeHere admits a command, stamps the clock into it and proposes it to
	// this node's own engine.
	ProposeHere(ctx context.Context, group uint32, c *stream.Command) (stream.Result, error)
	// BeginHere is ProposeHere for callers that cannot wait. After an error the command was not
	// carried out, and reply is not called. The error is group.ErrNoLeader if this node does not lead, and ErrWaits if only
	// ProposeHere can do it. The command is unchanged then.
	BeginHere(group uint32, c *stream.Command, reply group.Reply) error
	// DriveHere completes a pending fork of a group that this node leads.
	DriveHere(ctx context.Context, name stream.Name, f *stream.Fork) (stream.Result, error)
	// PlanHere answers a query from this node's replica of a group.
	PlanHere(ctx context.Context, group uint32, q *Query) (stream.Plan, error)
	// ListHere lists streams or metadata entries from this node's replica of a group.
	ListHere(ctx context.Context, l *List) (Listed, error)
	// ReleaseHere returns nil if a node may drop its replica of a group, which this node leads, and a position that
	// the group has committed.
	ReleaseHere(ctx context.Context, group uint32, node string) (group.Position, error)
	// AgreeToVote returns nil if this node has a replica of a group that may vote, and keeps it.
	AgreeToVote(group uint32) error
	// Clock returns this node's time in Unix milliseconds.
	Clock() int64
}
