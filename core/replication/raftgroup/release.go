package raftgroup

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"ursula/core/base/invariants"
)

// End identifies the last entry of a log.
type End struct{ Term, Index uint64 }

// before reports whether a log whose last entry is e is less up to date than a log whose last entry is o.
func (e End) before(o End) bool {
	return e.Term < o.Term || e.Term == o.Term && e.Index < o.Index
}

// max returns the later of two ends.
func (e End) max(o End) End {
	if e.before(o) {
		return o
	}
	return e
}

// releasedKey is the key of the release position in Raft's stable store, next to Raft's own keys.
const releasedKey = "Released"

// Release durably records that the node is dropping this replica. It stores the given position, which comes from
// MayRelease, as the release position. If the replica's last entry is later, it stores that instead. A replica that is
// later opened on the same stores does not vote for a candidate whose log ends before that position.
//
// The caller then deletes the log and the snapshots. It must keep the stable store, including Raft's term and vote.
func (e *Engine) Release(at End) error {
	last, _, err := lastEntry(e.options.Logs, e.options.Snapshots)
	if err != nil {
		return err
	}
	invariants.Mark("raftgroup: a replica is released")
	return setReleased(e.options.Stable, at.max(End{last.Term, last.Index}))
}

func setReleased(stable raft.StableStore, at End) error {
	value := binary.BigEndian.AppendUint64(nil, at.Term)
	if err := stable.Set([]byte(releasedKey), binary.BigEndian.AppendUint64(value, at.Index)); err != nil {
		return fmt.Errorf("note where the replica was released: %w", err)
	}
	return nil
}

// releasedAt returns the stored release position, or the zero End if there is none.
func releasedAt(stable raft.StableStore) (at End, err error) {
	value, err := stable.Get([]byte(releasedKey))
	if len(value) != 16 {
		if err != nil && err.Error() != "not found" {
			return at, fmt.Errorf("read where the replica was released: %w", err)
		}
		return at, nil
	}
	return End{binary.BigEndian.Uint64(value), binary.BigEndian.Uint64(value[8:])}, nil
}

// Clear deletes all entries of a log that is not open. Call it before deleting the snapshots, because a log without
// its preceding snapshot cannot be opened.
func Clear(logs raft.LogStore) error { return clearLog(logs) }

// Forget does the work of Release and Clear for a group that cannot be opened: it records the end of the log as the
// release position, and deletes the log.
func Forget(o *Options) error {
	at, err := releasedAt(o.Stable)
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
	return clearLog(o.Logs)
}

// Reasons why a replica may not vote yet. The candidate could lack entries that this node acknowledged and no longer
// has, because it dropped its replica or lost its disk.
var (
	errEmpty    = errors.New("this replica is empty")
	errReleased = errors.New("an earlier replica was released here, and this one does not have all that the group had committed by then")
)

// mayVote returns nil if this replica may vote in the given term. That is so if Ready returns nil, or if the replica is
// not empty and the candidate's log reaches this node's release position. mayVote runs on Raft's main loop. If the
// candidate is another node, observeCandidate has already stored its request in e.candidate.
func (e *Engine) mayVote(term uint64) error {
	err := e.Ready()
	c := &e.candidate
	if !errors.Is(err, errReleased) || c.Term != term || e.raft.State() == raft.Candidate {
		return err
	}
	if (End{c.LastLogTerm, c.LastLogIndex}).before(e.releasedEnd()) {
		return err
	}
	return nil
}

// Ready returns nil if this replica may vote: it is not empty, and its log has reached the release position of any
// earlier replica on this node. Initial members start with the group's first configuration entry, so they are never
// empty. Other nodes become voters after they have received the log.
func (e *Engine) Ready() error {
	if e.ready.Load() {
		return nil
	}
	last, _, err := lastEntry(e.options.Logs, e.options.Snapshots)
	switch {
	case err != nil:
		return err
	case last.Index == 0:
		return errEmpty
	case (End{last.Term, last.Index}).before(e.releasedEnd()):
		return errReleased
	}
	e.ready.Store(true)
	return nil
}

// releasedEnd returns the release position: the one loaded from the stable store at startup, or the one that
// newcomerLog recorded for an empty replica.
func (e *Engine) releasedEnd() (at End) {
	if p := e.released.Load(); p != nil {
		at = *p
	}
	return at
}

// openVoteStore loads the release position of an earlier replica, raises the stored term to that position's term,
// and returns the stable store for Raft.
func (e *Engine) openVoteStore() (*voteStore, error) {
	stable := e.options.Stable
	at, err := releasedAt(stable)
	if err != nil || at == (End{}) {
		return &voteStore{StableStore: stable, engine: e}, err
	}
	e.released.Store(&at)
	term, err := stableUint64(stable, termKey)
	if err != nil {
		return nil, err
	}
	if term < at.Term { // reject leaders of earlier terms, which may still count this node as a voter
		if err := SetTerm(stable, at.Term); err != nil {
			return nil, fmt.Errorf("set term: %w", err)
		}
	}
	return &voteStore{StableStore: stable, engine: e}, nil
}

// Released reports whether a group's stable store has a release position, that is, whether the node has dropped a
// replica of the group.
func Released(stable raft.StableStore) (bool, error) {
	at, err := releasedAt(stable)
	return at != (End{}), err
}

// lastEntry returns the last entry in the log or in the newest snapshot. Fields other than the index and term may be
// unset. The result replaced is true if the log diverges from the snapshot. The log is then obsolete, and the
// snapshot's last entry is returned.
func lastEntry(logs raft.LogStore, snapshots raft.SnapshotStore) (end raft.Log, replaced bool, err error) {
	last, err := logs.LastIndex()
	if err != nil {
		return end, false, fmt.Errorf("read log: %w", err)
	}
	newest, err := snapshots.List()
	if err != nil {
		return end, false, fmt.Errorf("read snapshots: %w", err)
	}
	if len(newest) > 0 {
		end = raft.Log{Index: newest[0].Index, Term: newest[0].Term}
		if replaced, err = diverges(logs, end); err != nil || replaced {
			return end, replaced, err
		}
	}
	if last > end.Index {
		err = logs.GetLog(last, &end)
	}
	return end, false, err
}

// LogEnd is like Engine.LogEnd, but for a group that is not open. It returns the stored term and the index of the last
// stored entry, or the release position if that is later. o.Snapshots may be nil.
func LogEnd(o *Options) (known End, err error) {
	if known.Term, err = stableUint64(o.Stable, termKey); err != nil {
		return known, err
	}
	first, err := stableUint64(o.Stable, firstKey)
	if err != nil {
		return known, err
	}
	at, err := releasedAt(o.Stable)
	if err != nil {
		return known, err
	}
	var end raft.Log
	if o.Snapshots == nil {
		end.Index, err = o.Logs.LastIndex()
	} else {
		end, _, err = lastEntry(o.Logs, o.Snapshots)
	}
	known.Index = max(end.Index, first)
	return known.max(at), err
}

// stableUint64 returns a value from the stable store, or 0 if the key is missing.
func stableUint64(stable raft.StableStore, key string) (uint64, error) {
	value, err := stable.GetUint64([]byte(key))
	if err != nil && err.Error() != "not found" {
		return 0, fmt.Errorf("read %s: %w", key, err)
	}
	return value, nil
}

// diverges reports whether a log lacks the given committed entry: the log ends before the entry's index, or has an
// entry of another term there. It returns false for a log that is empty or begins after that index.
func diverges(logs raft.LogStore, committed raft.Log) (bool, error) {
	var entry raft.Log
	err := logs.GetLog(committed.Index, &entry)
	if !errors.Is(err, raft.ErrLogNotFound) {
		return err == nil && entry.Term != committed.Term, err
	}
	// Read the first index after the lookup, because compaction may have just removed the entry.
	first, err := logs.FirstIndex()
	return first != 0 && first <= committed.Index, err
}

// snapshotEntry returns the last entry that a snapshot covers. A configuration entry can be rebuilt completely. Any
// other entry is a placeholder with only index and term, for comparisons. checkedTransport keeps placeholders from
// being sent.
func snapshotEntry(s *raft.SnapshotMeta) raft.Log {
	last := raft.Log{Index: s.Index, Term: s.Term, Type: logPlaceholder}
	if s.ConfigurationIndex == s.Index {
		last.Type, last.Data = raft.LogConfiguration, raft.EncodeConfiguration(s.Configuration)
	}
	return last
}

func clearLog(logs raft.LogStore) error {
	first, err := logs.FirstIndex()
	if err != nil {
		return err
	}
	last, err := logs.LastIndex()
	if err != nil {
		return err
	}
	return logs.DeleteRange(first, last)
}

// ErrGap reports that entries are missing between the newest snapshot and the log, because the snapshot that covered
// them is gone.
var ErrGap = errors.New("the log does not continue the newest snapshot")

// checkContinuity detects a gap between the newest snapshot and the log, on which Raft would panic. It returns the
// last entry that the snapshot covers.
//
// It also clears a log that diverges from the snapshot. Such a log remains if the node crashed after storing a leader's
// snapshot, but before deleting the old log. Nothing is lost, because any entries that it has after the snapshot's
// index conflict with committed ones.
func checkContinuity(o *Options) (base raft.Log, err error) {
	if _, replaced, err := lastEntry(o.Logs, o.Snapshots); err != nil {
		return base, err
	} else if replaced {
		if err := clearLog(o.Logs); err != nil {
			return base, fmt.Errorf("drop a log that a snapshot has replaced: %w", err)
		}
	}
	first, err := o.Logs.FirstIndex()
	if err != nil {
		return base, fmt.Errorf("read log: %w", err)
	}
	snapshots, err := o.Snapshots.List()
	if err != nil {
		return base, fmt.Errorf("read snapshots: %w", err)
	}
	if len(snapshots) > 0 {
		base = snapshotEntry(snapshots[0])
	}
	if first > base.Index+1 {
		return base, fmt.Errorf("%w: it begins at index %d and the newest snapshot ends at %d: "+
			"put the missing snapshot file back", ErrGap, first, base.Index)
	}
	return base, nil
}
