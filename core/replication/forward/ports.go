// Package forward lets every node answer for every group: locally where this
// node leads, and otherwise in one hop to the node that does.
//
// It owns the engine that a node's requests go through, the calls between nodes
// that this takes, and their encoding (docs/formats/forward.md). A write travels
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
	"errors"
	"time"

	"ursula/core/replication/group"
	"ursula/core/stream"
)

// Method is what a call between nodes asks for. Its values are part of the wire format.
type Method uint8

// The calls of this package.
const (
	MethodPropose   Method = 16 // a command, for the leader
	MethodReadIndex Method = 17 // do you know of later terms, and if you lead, how far are you?
	MethodAdvance   Method = 19 // so far have I committed; not answered
	MethodDrive     Method = 20 // bring a fork in the making to its end
	MethodHear      Method = 21 // have you heard from these groups' leaders within this time?
	MethodPlan      Method = 22 // a stream, and where its bytes are
	MethodList      Method = 23 // streams or metadata entries of a group
	MethodLeader    Method = 24 // who leads a group?
	MethodRelease   Method = 25 // may I drop my replica of a group, which you lead?
	MethodAgree     Method = 26 // do you agree to vote in a group?
)

// ErrUnreachable means that a call did not reach the other node. After any other error the node may
// have carried it out.
var ErrUnreachable = errors.New("node cannot be reached")

// Caller carries calls to other nodes. It may be used concurrently.
type Caller interface {
	// Call sends the parts of a payload, which it does not keep, and returns the
	// answer, which is the caller's.
	Call(ctx context.Context, peer string, m Method, payload ...[]byte) ([]byte, error)
	// CallUntil is Call, but may end sooner.
	CallUntil(ctx context.Context, u Until, peer string, m Method, payload ...[]byte) ([]byte, error)
	// Tell sends a message without waiting. The message may be lost.
	Tell(peer string, m Method, payload []byte)
}

// Until says when a call need not go on.
type Until struct {
	// Over ends the call when it is closed, with ErrUnreachable, if the call has not reached the
	// other node yet.
	Over <-chan struct{}
	// Again lets Over end the call also after it has reached the node, unless the answer is
	// on its way.
	Again bool
}

// Local is this node's replica of a group.
type Local interface {
	group.Engine
	// Leader names the node that leads, "" if none is known. changed is closed when that may
	// have changed.
	Leader() (id string, changed <-chan struct{})
	// Succeeded returns a channel that is closed once a node other than id is known to lead.
	Succeeded(id string) <-chan struct{}
	// Hears reports whether this node leads, or has heard from the leader within a time.
	Hears(within time.Duration) bool
	// Witnessed is ReadIndex if the voter's vote is enough, which ok reports. It does not wait.
	Witnessed(voter string, term uint64) (p group.Position, ok bool)
	// ReadIndex returns a position that covers everything acknowledged before voter confirmed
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
