package raftnode

import (
	"context"
	"errors"
	"time"

	"github.com/hashicorp/raft"

	"ursula/core/base/backoff"
)

// The pauses between retries double from firstRetry up to half of Timers.Commit. After a refused
// entry they may be longer by retryPerByte, up to longestRetry, which bounds the traffic to a
// follower with a full disk.
const (
	firstRetry   = 10 * time.Millisecond
	retryPerByte = time.Second / (1 << 20)
	longestRetry = 10 * time.Second
)

// follower is the recipient of a leader's requests in one term. Its methods retry failed requests,
// because Raft would first wait for a new entry or its commit timeout, and then back off for up to
// 10 s.
//
// Raft counts each response as a contact, so it gets only responses that the follower has just
// sent.
type follower struct {
	transport *checkedTransport
	id        raft.ServerID
	address   raft.ServerAddress
	header    raft.RPCHeader
	term      uint64
}

// requestAfter returns a request without entries. It has no commit index, so it changes nothing in
// the follower's log or state.
func (f follower) requestAfter(previous End) *raft.AppendEntriesRequest {
	return &raft.AppendEntriesRequest{RPCHeader: f.header, Term: f.term, PrevLogEntry: previous.Index, PrevLogTerm: previous.Term}
}

// try sends a request once, and reports whether Raft can act on the response: a success, a mismatch
// of the logs, a later term, or a rejection of entries that do not extend the follower's log, as
// when it cannot truncate that log. Any other rejection means that the follower could not store the
// entries.
func (f follower) try(request *raft.AppendEntriesRequest, response *raft.AppendEntriesResponse) bool {
	err := f.transport.send(f.id, f.address, request, response)
	return err == nil && (response.Success || response.NoRetryBackoff || response.Term > f.term || response.LastLog >= endOf(request).Index)
}

// retry repeats a failed request until try succeeds. It shortens the request to the entries that
// the follower seems to have stored, and at least one, or to none if the log has dropped the first.
// Only a request with the entries proves that they are stored, because Raft may compare an empty
// one with a log end that it has deleted (see tailLog).
//
// It fails when ctx ends, this node no longer leads, or the follower is removed.
func (f follower) retry(ctx context.Context, request *raft.AppendEntriesRequest, response *raft.AppendEntriesResponse) error {
	if len(request.Entries) == 0 {
		return f.probe(ctx, request, response)
	}
	entry, pauses := request.Entries[0], f.pauses()
	pauses.Longest = min(pauses.Longest+time.Duration(f.transport.node.log.size(entry))*retryPerByte, longestRetry)
	for {
		if err := f.probe(ctx, f.requestAfter(previous(request)), response); err != nil {
			return err
		}
		if _, err := f.transport.entry(entry.Index); errors.Is(err, errCompacted) {
			request.Entries = nil
			return nil
		}
		stored := max(response.LastLog, entry.Index) - request.PrevLogEntry
		request.Entries = request.Entries[:min(stored, uint64(len(request.Entries)))]
		matches := response.Success
		if f.try(request, response) {
			return nil
		}
		if matches {
			f.sendCommit(previous(request))
		}
		if err := f.pause(ctx, pauses.Next()); err != nil {
			return err
		}
	}
}

// sendCommit passes the commit index to a follower whose log matches up to a position, and which
// refuses further entries. After a restart on a full disk, it can compact its log only once it has
// applied it.
func (f follower) sendCommit(matched End) {
	r := f.transport.sender.Load()
	if r == nil {
		return
	}
	if matched.Term != f.term {
		// It may be a deleted log end, so name an entry that the follower has to look up.
		before, err := f.transport.entry(max(matched.Index, 1) - 1)
		if err != nil {
			return
		}
		matched = End{before.Term, before.Index}
	}
	request := f.requestAfter(matched)
	request.LeaderCommitIndex = r.CommitIndex()
	if f.transport.mayReplicate(f.id, f.term) == nil { // everything was read within the term
		f.try(request, new(raft.AppendEntriesResponse))
	}
}

// probe repeats a request without entries until the follower responds. It pauses before each
// attempt.
func (f follower) probe(ctx context.Context, request *raft.AppendEntriesRequest, response *raft.AppendEntriesResponse) error {
	for pauses := f.pauses(); ; {
		if err := f.pause(ctx, pauses.Next()); err != nil || f.try(request, response) {
			return err
		}
	}
}

func (f follower) pauses() backoff.Backoff {
	return backoff.Backoff{First: firstRetry, Longest: f.transport.node.options.Timers.Commit / 2}
}

// pause waits for d, and returns an error if no retry may follow. It ends with the leadership, and
// so with Raft's shutdown.
func (f follower) pause(ctx context.Context, d time.Duration) error {
	leader := f.transport.node.leader.current.Load()
	if err := f.transport.mayReplicate(f.id, f.term); err != nil {
		return err
	}
	select {
	case <-time.After(d):
	case <-leader.changed:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	return f.transport.mayReplicate(f.id, f.term)
}

// previous returns the position before the entries of a request.
func previous(r *raft.AppendEntriesRequest) End { return End{r.PrevLogTerm, r.PrevLogEntry} }

// endOf returns the position up to which a follower has the leader's log once it has accepted a
// request.
func endOf(r *raft.AppendEntriesRequest) End {
	if n := len(r.Entries); n > 0 {
		return End{r.Entries[n-1].Term, r.Entries[n-1].Index}
	}
	return previous(r)
}
