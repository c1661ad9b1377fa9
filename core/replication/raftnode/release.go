package raftnode

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"ursula/core/base/invariants"
)

// releasedKey is the key of the release position (see Node.Release) in Raft's stable store, next to
// Raft's own keys.
const releasedKey = "Released"

// Release durably records that the node is dropping this replica, by storing a release position.
// The position is the later of the replica's last entry and the argument, which comes from the
// leader's MayRelease. A replica of the group that the node opens afterwards on this stable store
// does not vote for a candidate whose log ends before that position. Release never lowers a stored
// position, and may be called after Close.
//
// After Release, the caller deletes the log and the snapshots. It must keep the stable store,
// including Raft's term and vote.
func (n *Node) Release(at End) error {
	last, _, err := lastEntry(n.options.Logs, n.options.Snapshots)
	if err != nil {
		return err
	}
	stored, err := ReleasedAt(n.options.Stable)
	if err != nil {
		return err
	}
	invariants.Mark("raftgroup: a replica is released")
	if at = at.max(End{last.Term, last.Index}); !stored.Before(at) {
		return nil
	}
	return setReleased(n.options.Stable, at)
}

func setReleased(stable raft.StableStore, at End) error {
	value := binary.BigEndian.AppendUint64(nil, at.Term)
	if err := stable.Set([]byte(releasedKey), binary.BigEndian.AppendUint64(value, at.Index)); err != nil {
		return fmt.Errorf("note where the replica was released: %w", err)
	}
	return nil
}

// ReleasedAt returns the stored release position, or the zero End if there is none.
func ReleasedAt(stable raft.StableStore) (at End, err error) {
	value, err := stable.Get([]byte(releasedKey))
	if len(value) != 16 {
		if err != nil && err.Error() != "not found" {
			return at, fmt.Errorf("read where the replica was released: %w", err)
		}
		return at, nil
	}
	return End{binary.BigEndian.Uint64(value), binary.BigEndian.Uint64(value[8:])}, nil
}

// Forget drops a replica that cannot be opened. Release is of no use then, because it needs an open
// Node.
//
// Forget stores the replica's last entry as the release position, unless a later position is
// already stored. It then deletes the log, like Clear.
func Forget(o *Options) error {
	at, err := ReleasedAt(o.Stable)
	if err != nil {
		return err
	}
	last, _, err := lastEntry(o.Logs, o.Snapshots)
	if err != nil {
		return err
	}
	if err := setReleased(o.Stable, at.max(End{last.Term, last.Index})); err != nil {
		return err
	}
	return Clear(o.Logs)
}

// Reasons why a replica may not vote yet. A node that has dropped its replica or lost its disk no
// longer has all entries that it once acknowledged. With an ordinary vote, it could help elect a
// candidate that lacks those entries.
var (
	errEmpty    = errors.New("this replica is empty")
	errReleased = errors.New("an earlier replica was released here, and this one does not have all that the group had committed by then")
)

// mayVote returns nil if this replica may vote in the given term. It may vote in two cases:
//   - caughtUp returns nil.
//   - caughtUp fails only because this replica's log has not reached the release position, and the
//     candidate's log has reached it. Such a candidate has the entries that this node dropped.
//
// The second case applies only to a vote for another node. mayVote finds the end of that node's log
// in s.candidate, where observeCandidate has stored the vote request. Both functions run on Raft's
// main loop.
func (s *voteStore) mayVote(term uint64) error {
	err := s.node.caughtUp()
	c := &s.candidate
	if !errors.Is(err, errReleased) || c.Term != term || s.node.raft.State() == raft.Candidate {
		return err
	}
	if (End{c.LastLogTerm, c.LastLogIndex}).Before(s.releasedEnd()) {
		return err
	}
	return nil
}

// Ready returns nil if this node may agree to Promote: its replica may vote (see caughtUp), and
// could restart from its own stores. An empty replica could not, nor could the child of a split
// before it has stored its first snapshot.
func (n *Node) Ready() error {
	err := n.caughtUp()
	if !n.stored.Load() || n.raft.LastIndex() == 0 {
		err = errors.Join(err, fmt.Errorf("group %d: the state that the group began with is not on this node's disk yet", n.options.Group))
	}
	return err
}

// caughtUp returns nil if this replica may vote like any Raft voter. Both of these must hold:
//   - The replica is not empty. An empty replica may have lost entries that this node acknowledged
//     earlier.
//   - If this node has a release position for the group, the replica's log has reached it.
//
// The voters of a new group are not empty, so they can hold its first election: each initial member
// starts with the group's first configuration entry in its log. Other nodes become voters only
// after they have received the log.
func (n *Node) caughtUp() error {
	if n.votes.ready.Load() {
		return nil
	}
	last, _, err := lastEntry(n.options.Logs, n.options.Snapshots)
	switch {
	case err != nil:
		return err
	case last.Index == 0:
		return errEmpty
	case (End{last.Term, last.Index}).Before(n.votes.releasedEnd()):
		return errReleased
	}
	n.votes.ready.Store(true)
	return nil
}

// releasedEnd returns the release position, or the zero End if there is none. It comes from Release
// or recordLeaderLogEnd.
func (s *voteStore) releasedEnd() (at End) {
	if p := s.released.Load(); p != nil {
		at = *p
	}
	return at
}

// openVoteStore returns the stable store for Raft, and loads the release position if there is one.
// If the stored term is below that position's term, openVoteStore raises the stored term to match.
// Raft then rejects leaders of earlier terms, which may not know that this node has dropped its
// replica.
func (n *Node) openVoteStore() (*voteStore, error) {
	stable := n.options.Stable
	s := &voteStore{StableStore: stable, node: n}
	at, err := ReleasedAt(stable)
	if err != nil || at == (End{}) {
		return s, err
	}
	s.released.Store(&at)
	term, err := stableUint64(stable, termKey)
	if err != nil {
		return nil, err
	}
	if term < at.Term {
		if err := SetTerm(stable, at.Term); err != nil {
			return nil, fmt.Errorf("set term: %w", err)
		}
	}
	return s, nil
}

// recordLeaderLogEnd keeps an empty replica from voting for a candidate that lacks entries of the
// current leader's log. index is the last index of that log. It does nothing unless this replica is
// empty. It stores the current term and that index as the release position (see Release).
func (s *voteStore) recordLeaderLogEnd(index uint64) {
	last, err := s.node.options.Logs.LastIndex()
	if last > 0 {
		return
	}
	newest, failed := s.node.options.Snapshots.List()
	if len(newest) > 0 {
		return
	}
	unstored := s.requireTerm()
	term, unknown := s.node.options.Stable.GetUint64([]byte(termKey))
	if err = errors.Join(err, failed, unstored, unknown); err == nil {
		at := s.releasedEnd().max(End{term, index})
		err = setReleased(s.node.options.Stable, at)
		// This follows setReleased: LogEnd may report s.released, so it must survive a restart.
		s.released.Store(&at)
	}
	if err != nil {
		s.unrecorded.Store(true)
		s.node.options.OnFatal(fmt.Errorf("group %d: an empty replica cannot note where its leader's log ends: %w", s.node.options.Group, err))
	}
}
