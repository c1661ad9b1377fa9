package raftnode

import (
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"ursula/core/base/buggify"
	"ursula/core/base/invariants"
)

// logPlaceholder is the type of a stand-in for the last log entry that a snapshot covers. Only the
// index and term of that entry are still known (see snapshotEntry). A placeholder is never stored
// or sent.
//
// The value is deliberately not one of Raft's entry types. If a placeholder were ever applied by
// mistake, Raft would panic, instead of skipping a real entry as if it were a no-op.
const logPlaceholder raft.LogType = 255

var (
	errCompacted = errors.New("the log was compacted while the request was read from it")
	errDeposed   = errors.New("the term ended while the request was read from the log")
	errRemoved   = errors.New("the node is no longer a member of the group")
)

// checkedTransport wraps the transport that Raft uses. It fails these messages:
//   - An AppendEntries request, if the log may have changed while Raft read its entries one by one
//     and without a lock. Raft then builds the request again, sends a snapshot, or finds that it no
//     longer leads.
//   - Responses and vote requests, while Raft's current term is not on disk (see voteStore).
//   - The AppendEntries requests of a leader that has resigned, heartbeats included (see
//     Owner.Suspend).
//   - Requests that could fill an empty replica, unless prepareFill succeeds.
//
// It also keeps replication going where Raft would wait for a timer (see follower and
// drivenPipeline).
type checkedTransport struct {
	raft.Transport
	node   *Node
	sender atomic.Pointer[raft.Raft] // nil until Raft has started
}

var (
	_ raft.WithPreVote = (*checkedTransport)(nil)
	_ raft.WithClose   = (*checkedTransport)(nil)
)

// responder is a transport that receives requests from other nodes.
type responder interface {
	// CheckResponses makes the transport call the given function before it sends each response. If
	// the function returns an error, the transport sends that error instead of the response.
	CheckResponses(check func() error)
}

// newCheckedTransport wraps the transport of n. It disables pre-votes in config if that does not
// support them.
func newCheckedTransport(n *Node, config *raft.Config) *checkedTransport {
	t := n.options.Transport
	if r, ok := t.(responder); ok {
		r.CheckResponses(n.votes.mayRespond)
	}
	_, preVotes := t.(raft.WithPreVote)
	config.PreVoteDisabled = !preVotes
	if loader, ok := t.(entryLoader); ok {
		loader.LoadEntries(n.log.size, n.log.load)
	}
	return &checkedTransport{Transport: t, node: n}
}

// check returns an error if the request's entries may be invalid, because the log changed while
// Raft was reading them. That can happen in two ways:
//   - Compaction removed an entry. Raft then got a placeholder without the entry's content (see
//     logPlaceholder).
//   - A later leader overwrote entries.
func (t *checkedTransport) check(request *raft.AppendEntriesRequest) error {
	if t.node.leadership.hasResigned(request.Term) {
		return ErrResigned
	}
	if len(request.Entries) == 0 {
		return nil
	}
	if slices.ContainsFunc(request.Entries, func(e *raft.Log) bool { return e.Type == logPlaceholder }) {
		return errCompacted
	}
	// Entries in this node's log are overwritten only by the leader of a later term, and this node
	// adopts that term before it accepts the new entries. So if this node is still in the request's
	// term, no entry was overwritten.
	if r := t.sender.Load(); r != nil && r.CurrentTerm() != request.Term {
		return errDeposed
	}
	if invariants.Enabled {
		term := request.PrevLogTerm
		for _, e := range request.Entries {
			invariants.Check(term <= e.Term && e.Term <= request.Term, "the terms of a request's entries ascend, up to the sender's")
			term = e.Term
		}
	}
	return t.loadAll(request)
}

// prepareFill precedes the two requests that an empty replica accepts: a snapshot, and entries from
// index 1. It tells the node where the log ends (see guardedLog.GetLog), with a request that has no
// entries.
//
// Raft makes a last attempt to reach a removed member, up to 10 s later. By then the node may have
// a new disk, and may even be a member again, to which Raft's first request is still on its way.
func (t *checkedTransport) prepareFill(id raft.ServerID, to raft.ServerAddress, header raft.RPCHeader, term uint64) error {
	r := t.sender.Load()
	if r == nil {
		return nil
	}
	if err := t.mayReplicate(id, term); err != nil {
		return err
	}
	end := &raft.AppendEntriesRequest{RPCHeader: header, Term: term, PrevLogEntry: r.LastIndex(), PrevLogTerm: term}
	if err := t.Transport.AppendEntries(id, to, end, new(raft.AppendEntriesResponse)); err != nil {
		return err
	}
	return t.mayReplicate(id, term) // the request may have waited for the node
}

// mayReplicate returns an error unless this node leads in the given term, and the other is in the
// newest configuration. Raft's replication goroutines outlive the leadership, and a former leader
// knows neither the members nor the end of the log.
func (t *checkedTransport) mayReplicate(id raft.ServerID, term uint64) error {
	switch r := t.sender.Load(); {
	case r == nil:
	case t.node.leadership.hasResigned(term):
		return ErrResigned
	case r.State() != raft.Leader || r.CurrentTerm() != term:
		return errDeposed
	case !slices.ContainsFunc(r.GetConfiguration().Configuration().Servers, func(s raft.Server) bool { return s.ID == id }):
		return errRemoved
	}
	return nil
}

// entry returns an entry to send, or its outline.
func (t *checkedTransport) entry(index uint64) (*raft.Log, error) {
	entry := new(raft.Log)
	err := t.node.tail.GetLog(index, entry)
	if errors.Is(err, raft.ErrLogNotFound) || entry.Type == logPlaceholder {
		return nil, errCompacted
	}
	return entry, err
}

// send checks a request, and sends it once.
func (t *checkedTransport) send(id raft.ServerID, to raft.ServerAddress, request *raft.AppendEntriesRequest, response *raft.AppendEntriesResponse) error {
	if err := t.check(request); err != nil {
		return err
	}
	if request.PrevLogEntry == 0 && len(request.Entries) > 0 {
		if err := t.prepareFill(id, to, request.RPCHeader, request.Term); err != nil {
			return err
		}
	}
	return t.Transport.AppendEntries(id, to, request, response)
}

// AppendEntries implements raft.Transport. It retries every failed request except a heartbeat, and
// may shorten it.
func (t *checkedTransport) AppendEntries(
	id raft.ServerID, to raft.ServerAddress, request *raft.AppendEntriesRequest, response *raft.AppendEntriesResponse,
) (err error) {
	if endOf(request).Index == 0 {
		// Raft sends heartbeats until the follower's last request has ended. Those of a former
		// leader would delay the election.
		if r := t.sender.Load(); r != nil && r.State() != raft.Leader {
			return errDeposed
		}
		return t.send(id, to, request, response)
	}
	t.node.followers.set(id, request.Term, request.PrevLogEntry)
	f := follower{t, id, to, request.RPCHeader, request.Term}
	if !f.try(request, response) {
		err = f.retry(t.node.options.Closing, request, response)
	}
	// Lost responses have the same effect, but seldom: the leader sends what the follower has
	// already.
	if err == nil && response.Success && request.PrevLogEntry > 0 && buggify.Fail("raftgroup: the leader underestimates the log of a follower") {
		response.Success, response.LastLog = false, 0
	}
	return err
}

// AppendEntriesPipeline implements raft.Transport.
func (t *checkedTransport) AppendEntriesPipeline(id raft.ServerID, to raft.ServerAddress) (raft.AppendPipeline, error) {
	if t.sender.Load() == nil {
		// Raft asks again after its next request.
		return nil, raft.ErrPipelineReplicationNotSupported
	}
	p, err := t.Transport.AppendEntriesPipeline(id, to)
	if err != nil {
		return nil, err
	}
	return newDrivenPipeline(follower{transport: t, id: id, address: to}, p.(Pipeline)), nil
}

// RequestVote implements raft.Transport. It fails while Raft's current term is not on disk, so that
// other nodes never learn of a term that this node could forget in a crash. voteStore makes the
// same check when a candidate stores its vote for itself. That alone is not enough, because Raft
// may send the vote requests before it stores that vote.
func (t *checkedTransport) RequestVote(
	id raft.ServerID, to raft.ServerAddress, request *raft.RequestVoteRequest, response *raft.RequestVoteResponse,
) error {
	if err := t.node.votes.requireStored(); err != nil {
		return err
	}
	began := time.Now()
	err := t.Transport.RequestVote(id, to, request, response)
	if err == nil {
		t.node.elector.voteAnswered(request.Term, time.Since(began))
	}
	return err
}

// RequestPreVote implements raft.WithPreVote.
func (t *checkedTransport) RequestPreVote(
	id raft.ServerID, to raft.ServerAddress, request *raft.RequestPreVoteRequest, response *raft.RequestPreVoteResponse,
) error {
	return t.Transport.(raft.WithPreVote).RequestPreVote(id, to, request, response)
}

// Close implements raft.WithClose.
func (t *checkedTransport) Close() error {
	if closer, ok := t.Transport.(raft.WithClose); ok {
		return closer.Close()
	}
	return nil
}

// waitingTransport is a transport in which a leader's request to an unreachable follower does not
// fail, but blocks until the follower is reachable again. Two operations must not be held up by
// such a request:
//   - Transfer first calls Reaches, and fails if the intended new leader is unreachable.
//   - Close calls Quit, because Raft's shutdown waits for all requests to return.
type waitingTransport interface {
	Reaches(node string) bool
	// Quit unblocks waiting requests, and fails all further requests that this node sends as the
	// leader.
	Quit()
}
