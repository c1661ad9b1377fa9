package raftgroup

import (
	"encoding/binary"
	"errors"
	"sync/atomic"

	"ursula/core/base/iolock"

	"github.com/hashicorp/raft"
)

// Elections count how a group's leaders came about since the start, as this node saw
// it.
type Elections struct {
	Begun   uint64 // times that this node campaigned
	Won     uint64 // times that it was elected
	Changes uint64 // times that another node than before was known to lead
}

// Add returns the sum.
func (e Elections) Add(o Elections) Elections {
	return Elections{Begun: e.Begun + o.Begun, Won: e.Won + o.Won, Changes: e.Changes + o.Changes}
}

// electionCounters are the counts as they grow.
type electionCounters struct{ begun, won, changes atomic.Uint64 }

// record counts a change of Raft's state on this node.
func (c *electionCounters) record(state raft.RaftState) {
	switch state {
	case raft.Candidate:
		c.begun.Add(1)
	case raft.Leader:
		c.won.Add(1)
	}
}

// Elections may be called at any time.
func (e *Engine) Elections() Elections {
	c := &e.elections
	return Elections{Begun: c.begun.Load(), Won: c.won.Load(), Changes: c.changes.Load()}
}

// Compete makes this node a candidate as soon as another one asks for its vote and lacks
// entries that it has: that one cannot be elected without it. It lasts until end is called.
func (e *Engine) Compete() (end func()) {
	e.competing.Add(1)
	e.counterCampaign(e.raft.CurrentTerm()) // the other one may have known of the failure earlier
	return func() { e.competing.Add(-1) }
}

// Campaign makes a follower a candidate at once.
func (e *Engine) Campaign() {
	if e.raft.State() == raft.Follower {
		e.injector.campaign(e.options.NodeID)
	}
}

// observeCandidate notes a candidate that needs this node's vote and lacks entries that this one has.
// It runs on Raft's main loop, which looks at the request afterwards.
func (e *Engine) observeCandidate(r *raft.RequestVoteRequest) {
	e.candidate = *r
	if r.Term <= e.raft.CurrentTerm() || !e.candidateIsBehind(r) {
		return
	}
	e.staleCandidateTerm.Store(r.Term)
	if e.competing.Load() > 0 {
		e.counterCampaign(r.Term)
	}
}

// counterCampaign campaigns once against each candidate that lacks entries.
func (e *Engine) counterCampaign(term uint64) {
	if term != 0 && e.staleCandidateTerm.CompareAndSwap(term, 0) {
		e.injector.campaign(e.options.NodeID)
	}
}

// candidateIsBehind is Raft's own comparison of two logs.
func (e *Engine) candidateIsBehind(r *raft.RequestVoteRequest) bool {
	var last raft.Log
	if err := e.options.Logs.GetLog(e.raft.LastIndex(), &last); err != nil {
		return false // it is in a snapshot only; the turns go on
	}
	return r.LastLogTerm < last.Term || r.LastLogTerm == last.Term && r.LastLogIndex < last.Index
}

// The stable keys of hashicorp/raft, which it does not export. TestRaftStableKeys pins them.
const (
	termKey          = "CurrentTerm"
	voteTermKey      = "LastVoteTerm"
	voteCandidateKey = "LastVoteCand"
)

// atomicStore is a stable store that can set several values so that a crash keeps all or none.
type atomicStore interface {
	SetAll(values map[string][]byte) error
}

// voteStore is the stable store that Raft uses. It guards votes in ways that the library does not:
//
//   - Raft stores a vote's term and its candidate in two calls. voteStore writes them together, because the new term with the
//     previous candidate would be a vote for a node whose log was never compared.
//   - Raft repeats a stored vote without comparing logs. voteStore compares them, because earlier releases may have left such
//     a torn vote on the disk, and it looks like any other.
//   - A replica that has forgotten entries votes only for candidates that have them (Engine.mayVote).
//   - The stored term never decreases, and no vote is given for an earlier one. Raft handles heartbeats outside its main loop,
//     and one that coincides with the start of a campaign writes the leader's term over the new one.
//   - Raft panics if it cannot store a term, so that error is withheld. Until the term is stored, the replica sends no
//     response and no request for a vote, and no leader changes its log or snapshot (requireTerm). After a crash meanwhile,
//     it is as if it had never heard of the term.
//
// Raft stores a vote before it grants it, and grants none after an error.
type voteStore struct {
	raft.StableStore
	engine *Engine

	termWrite iolock.Mutex  // orders writes of the current term
	unstored  atomic.Uint64 // the newest term if its write has failed, else 0
	voteTerm  uint64        // of the vote that Raft is storing, else 0; only for Raft's main loop
}

var (
	errVoteOrder = errors.New("the candidate of a vote came without its term")
	errPastTerm  = errors.New("a later term has begun")
)

// SetUint64 implements raft.StableStore.
func (s *voteStore) SetUint64(key []byte, value uint64) error {
	switch string(key) {
	case termKey:
		_ = s.storeTerm(value) // repeated before anything depends on it
		return nil
	case voteTermKey:
		return s.beginVote(value)
	}
	return s.StableStore.SetUint64(key, value)
}

// storeTerm raises the stored term to term, or to a later one whose write has failed.
func (s *voteStore) storeTerm(term uint64) error {
	s.termWrite.Lock()
	defer s.termWrite.Unlock()
	term = max(term, s.unstored.Load())
	err := raiseTerm(s.StableStore, term)
	if err == nil {
		term = 0
	}
	s.unstored.Store(term)
	return err
}

// requireTerm returns an error unless Raft's current term is stored. It repeats a write that has failed.
func (s *voteStore) requireTerm() error {
	if s.unstored.Load() == 0 {
		return nil
	}
	return s.storeTerm(0)
}

// termLog lets a leader change the log only while Raft's current term is stored.
type termLog struct {
	monotonicLog
	votes     *voteStore
	snapshots raft.SnapshotStore
}

// StoreLog implements raft.LogStore.
func (l termLog) StoreLog(entry *raft.Log) error { return l.StoreLogs([]*raft.Log{entry}) }

// StoreLogs implements raft.LogStore. A correction of the log's end stores nothing, and must work on a full disk.
func (l termLog) StoreLogs(entries []*raft.Log) error {
	if err := l.votes.requireTerm(); err != nil && entries[0].Index != sentinelIndex {
		return err
	}
	return l.monotonicLog.StoreLogs(entries)
}

// DeleteRange implements raft.LogStore. Entries that a snapshot covers may always be deleted: that makes room for the term.
func (l termLog) DeleteRange(from, to uint64) error {
	if unstored := l.votes.requireTerm(); unstored != nil {
		if newest, err := l.snapshots.List(); len(newest) == 0 || newest[0].Index < to {
			return errors.Join(unstored, err)
		}
	}
	return l.monotonicLog.DeleteRange(from, to)
}

// beginVote keeps the term of a vote until Raft names the candidate.
func (s *voteStore) beginVote(term uint64) error {
	if err := s.requireTerm(); err != nil {
		return err
	}
	current, err := stableUint64(s.StableStore, termKey)
	if err != nil {
		return err
	}
	if term < current {
		return errPastTerm
	}
	if err := s.engine.mayVote(term); err != nil {
		return err
	}
	s.voteTerm = term
	return nil
}

// Set implements raft.StableStore.
func (s *voteStore) Set(key, value []byte) error {
	if string(key) != voteCandidateKey {
		return s.StableStore.Set(key, value)
	}
	term := s.voteTerm
	if term == 0 {
		return errVoteOrder
	}
	s.voteTerm = 0
	if store, ok := s.StableStore.(atomicStore); ok {
		return store.SetAll(map[string][]byte{voteTermKey: binary.BigEndian.AppendUint64(nil, term), voteCandidateKey: value})
	}
	// Stores in memory. With the term last, a failure in between changes only the vote of a term that is over.
	if err := s.StableStore.Set(key, value); err != nil {
		return err
	}
	return s.StableStore.SetUint64([]byte(voteTermKey), term)
}

// Get implements raft.StableStore. Raft reads the stored candidate only to answer a request for a vote.
func (s *voteStore) Get(key []byte) ([]byte, error) {
	value, err := s.StableStore.Get(key)
	if string(key) != voteCandidateKey || err != nil || value == nil {
		return value, err
	}
	term, err := stableUint64(s.StableStore, voteTermKey)
	if err != nil {
		return nil, err
	}
	if !s.mayRepeat(term) {
		return []byte("\x00"), nil // no node has this address; nil would let Raft vote again
	}
	return value, nil
}

// mayRepeat reports whether the request that Raft is answering is for the term of the stored vote, and passes the checks of a
// first request.
func (s *voteStore) mayRepeat(term uint64) bool {
	e := s.engine
	request := &e.candidate
	if request.Term != term || e.mayVote(term) != nil {
		return false
	}
	last, err := e.tail.end()
	return err == nil && !(End{request.LastLogTerm, request.LastLogIndex}).before(End{last.Term, last.Index})
}
