package raftnode

import (
	"encoding/binary"
	"errors"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"ursula/core/base/iolock"
)

// These are the keys that hashicorp/raft uses in its stable store. It does not export them, so
// TestRaftStableKeys checks that they still match.
const (
	termKey          = "CurrentTerm"
	voteTermKey      = "LastVoteTerm"
	voteCandidateKey = "LastVoteCand"
)

// atomicStore is a stable store that can write several values atomically with respect to crashes.
type atomicStore interface {
	SetAll(values map[string][]byte) error
}

// voteStore is the stable store that Raft uses. It protects votes in ways that the library does
// not:
//
//   - Raft stores a vote's term and then its candidate, in two calls. voteStore writes them
//     together, because the new term with the previous candidate would be a vote for a node whose
//     log was never compared.
//   - Earlier releases did not write the two together, so a crash may have left such a false vote
//     on disk (see Get).
//   - A replica that has dropped acknowledged entries votes only for candidates that have them
//     (voteStore.mayVote).
//   - It never lowers the stored term, and allows no vote for an earlier term. termFence guards the
//     term in memory.
//   - Raft panics if it cannot store a term, so voteStore hides that error. Until the term is
//     stored, the replica sends no response and no vote request, and accepts no entry or snapshot
//     from a leader (requireTerm). So no other node can depend on the term, and it is safe to
//     forget the term in a crash.
//
// Raft stores a vote before it grants it, and does not grant it if the write fails.
type voteStore struct {
	raft.StableStore
	node *Node

	fence      termFence
	termWrite  iolock.Mutex  // orders writes of the current term
	unstored   atomic.Uint64 // the newest term if its write has failed, else 0
	voteTerm   uint64        // term of the vote being stored, or 0; used only by Raft's main loop
	unrecorded atomic.Bool   // recordLeaderLogEnd has failed, and the node is about to exit

	released  atomic.Pointer[End]     // see releasedEnd
	ready     atomic.Bool             // caughtUp has returned nil
	candidate raft.RequestVoteRequest // the latest vote request; used only by Raft's main loop
}

var (
	errVoteOrder  = errors.New("the candidate of a vote came without its term")
	errPastTerm   = errors.New("a later term has begun")
	errUnrecorded = errors.New("an empty replica could not note where its leader's log ends")
)

// SetUint64 implements raft.StableStore.
func (s *voteStore) SetUint64(key []byte, value uint64) error {
	switch string(key) {
	case termKey:
		s.node.check.setsTerm(value, s.fence.term.Load())
		s.fence.raise(value)
		// requireTerm retries a failed write before anything depends on the term.
		_ = s.storeTerm(value)
		return nil
	case voteTermKey:
		return s.beginVote(value)
	}
	return s.StableStore.SetUint64(key, value)
}

// storeTerm writes the given term to the stable store, but never lowers the stored term. If the
// write fails, storeTerm keeps the term in s.unstored. The next call then writes that term or its
// own argument, whichever is higher.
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

// requireTerm returns an error unless Raft's current term is stored. It first retries a write that
// has failed.
func (s *voteStore) requireTerm() error {
	if s.unstored.Load() == 0 {
		return nil
	}
	return s.storeTerm(0)
}

// mayRespond returns an error if a response could depend on something that is not stored. A leader
// names the end of its log to an empty replica only until that has rejected a request (see
// guardedLog.GetLog).
func (s *voteStore) mayRespond() error {
	if s.unrecorded.Load() {
		return errUnrecorded
	}
	return s.requireTerm()
}

// requireStored is like requireTerm, and also fails while Raft's configuration is not stored (see
// guardedLog).
func (s *voteStore) requireStored() error {
	if s.node.configuration.unstored.Load() {
		return errUnstoredConfiguration
	}
	return s.requireTerm()
}

// beginVote checks that a vote in the given term is allowed. It keeps the term in memory, so that
// Set can write it together with the candidate.
func (s *voteStore) beginVote(term uint64) error {
	if err := s.requireStored(); err != nil {
		return err
	}
	current, err := stableUint64(s.StableStore, termKey)
	if err != nil {
		return err
	}
	if term < current {
		return errPastTerm
	}
	if err := s.mayVote(term); err != nil {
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
	// In-memory stores cannot write both keys atomically, so write the candidate first and the term
	// last. If only the first write succeeds, the store shows a vote for the new candidate in the
	// term of the previous vote. That is harmless, because this node has moved on to a later term,
	// and grants no vote for an earlier one.
	if err := s.StableStore.Set(key, value); err != nil {
		return err
	}
	return s.StableStore.SetUint64([]byte(voteTermKey), term)
}

// Get implements raft.StableStore. It keeps Raft from repeating a vote without checking the
// candidate's log.
//
// Raft reads voteCandidateKey only for a vote request, and before each grant, to see whom it last
// voted for. If the same candidate is asking again in the same term, Raft repeats the vote without
// comparing logs. But the stored vote may be a false one that an earlier release left behind in a
// crash (see voteStore). So unless mayRepeat allows the vote, Get returns a value that matches no
// candidate, and Raft refuses the request.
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
		return []byte("\x00"), nil // matches no candidate; nil would let Raft vote a second time
	}
	return value, nil
}

// mayRepeat reports whether the vote that is stored for the given term may be granted again, in
// answer to the vote request that Raft is handling (voteStore.candidate).
func (s *voteStore) mayRepeat(term uint64) bool {
	request := &s.candidate
	if request.Term != term || s.mayVote(term) != nil {
		return false
	}
	last, err := s.node.tail.end()
	return err == nil && !(End{request.LastLogTerm, request.LastLogIndex}).Before(End{last.Term, last.Index})
}

// VotedFor reports whether this replica's latest vote is for a candidate in a term.
func (n *Node) VotedFor(candidate string, term uint64) bool {
	voted, err := n.options.Stable.Get([]byte(voteCandidateKey))
	if err != nil || string(voted) != candidate {
		return false
	}
	in, err := stableUint64(n.options.Stable, voteTermKey)
	return err == nil && in == term
}
