package raftgroup

import (
	"errors"
	"testing"

	"github.com/hashicorp/raft"
)

// A heartbeat that coincides with the start of a campaign has Raft store the leader's term after the candidate's.
func TestStoredTermNeverDecreases(t *testing.T) {
	s := &voteStore{StableStore: raft.NewInmemStore(), engine: &Engine{}}
	s.engine.ready.Store(true)
	if err := errors.Join(s.SetUint64([]byte(termKey), 5), s.SetUint64([]byte(termKey), 4)); err != nil {
		t.Fatal(err)
	}
	if got, err := s.GetUint64([]byte(termKey)); got != 5 || err != nil {
		t.Errorf("the stored term is %d, %v", got, err)
	}
	if err := s.SetUint64([]byte(voteTermKey), 4); !errors.Is(err, errPastTerm) {
		t.Errorf("a vote in the earlier term: %v", err)
	}
	if err := s.Set([]byte(voteCandidateKey), []byte("b")); !errors.Is(err, errVoteOrder) {
		t.Errorf("the candidate of the refused vote: %v", err)
	}
}
