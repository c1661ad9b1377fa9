package raftgroup

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/hashicorp/raft"
)

// End is the last entry of a log.
type End struct{ Term, Index uint64 }

// before reports whether a log that ends here may lack what one that ends at o has.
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

// releasedKey is the stable key of Release, beside those of Raft.
const releasedKey = "Released"

// Release notes, durably, that the node drops this replica. at comes from MayRelease; if the replica has later entries of
// the same leader, the last of them counts. Delete the log and the snapshots afterwards, but not the other stable values:
// Raft's term and vote stay. A replica that is opened on these stores later votes for nobody who may lack that entry.
func (e *Engine) Release(at End) error {
	last, _, err := lastEntry(e.options.Logs, e.options.Snapshots)
	if err != nil {
		return err
	}
	return setReleased(e.options.Stable, at.max(End{last.Term, last.Index}))
}

func setReleased(stable raft.StableStore, at End) error {
	value := binary.BigEndian.AppendUint64(nil, at.Term)
	if err := stable.Set([]byte(releasedKey), binary.BigEndian.AppendUint64(value, at.Index)); err != nil {
		return fmt.Errorf("note where the replica was released: %w", err)
	}
	return nil
}

// releasedAt returns what Release noted last, the zero End if it was never called.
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

// Clear deletes a log that is not open. Do it before the snapshots: a log does not go on without the snapshot before it.
func Clear(logs raft.LogStore) error { return clearLog(logs) }

// Forget makes the stores of a group that is not open, and cannot be, those of a released replica.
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

// Why a replica does not vote yet. The candidate may lack entries that this node has acknowledged and forgotten, perhaps on
// another disk.
var (
	errEmpty    = errors.New("this replica is empty")
	errReleased = errors.New("an earlier replica was released here, and this one does not have all that the group had committed by then")
)

// mayVote returns nil if this replica may vote in a term: it is ready, or the candidate has what is missing here. Raft's main
// loop calls it, after judge if another node is the candidate.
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

// Ready returns nil if this replica may vote: it is not empty, and has everything that the group had committed when this
// node released an earlier replica. Founders begin with an entry, and other nodes get a vote when they have the log.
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

// releasedEnd is what releasedAt returned at the start, or where the first leader's log ended if this replica was empty then
// (newcomerLog).
func (e *Engine) releasedEnd() (at End) {
	if p := e.released.Load(); p != nil {
		at = *p
	}
	return at
}

// openVoteStore has a new replica respect what a released one has promised. It returns the stable store for Raft.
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
	if term < at.Term { // a leader of an earlier term may still count this node
		if err := SetTerm(stable, at.Term); err != nil {
			return nil, fmt.Errorf("set term: %w", err)
		}
	}
	return &voteStore{StableStore: stable, engine: e}, nil
}

// Released reports whether the node has given up a replica of the group, whose stable store this is.
func Released(stable raft.StableStore) (bool, error) {
	at, err := releasedAt(stable)
	return at != (End{}), err
}

// lastEntry is the last entry that a node has, its index and term at least, in its log or in
// its newest snapshot. The snapshot has replaced a log that does not go through it.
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

// LogEnd is the newest term that the stores of a group know of, and the index of the last
// entry that they have, or had when the replica was released. It is for a group that is not open,
// and may have no snapshots.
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

// stableUint64 returns a stable value, 0 if there is none.
func stableUint64(stable raft.StableStore, key string) (uint64, error) {
	value, err := stable.GetUint64([]byte(key))
	if err != nil && err.Error() != "not found" {
		return 0, fmt.Errorf("read %s: %w", key, err)
	}
	return value, nil
}

// diverges reports whether a log does not go through an entry that is committed: it ends
// before, or has another one there. One that is empty or begins later does not.
func diverges(logs raft.LogStore, committed raft.Log) (bool, error) {
	var entry raft.Log
	err := logs.GetLog(committed.Index, &entry)
	if !errors.Is(err, raft.ErrLogNotFound) {
		return err == nil && entry.Term != committed.Term, err
	}
	// Only now: the entry may have been there until it was dropped a moment ago.
	first, err := logs.FirstIndex()
	return first != 0 && first <= committed.Index, err
}

// snapshotEntry is the last entry that a snapshot covers, as far as the snapshot knows it: all of
// it if it changed the members. Otherwise it is a placeholder with index and term, for
// comparisons only. checkedTransport keeps it from being sent.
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

// ErrGap says that between the newest snapshot and the log entries are missing:
// the snapshot that held them is gone.
var ErrGap = errors.New("the log does not continue the newest snapshot")

// checkContinuity finds a gap before Raft does, which would panic. It empties a log that
// a snapshot has replaced: a crash came between the two halves of an installation. What
// such a log has beyond the snapshot conflicts with what is committed. It returns the
// last entry that the snapshot covers.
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
