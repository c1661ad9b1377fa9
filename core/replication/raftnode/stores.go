package raftnode

import (
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"ursula/core/base/formats"
)

// End identifies the last entry of a log.
type End struct{ Term, Index uint64 }

// Before reports whether a log whose last entry is e is less up to date than a log whose last entry
// is o.
func (e End) Before(o End) bool {
	return e.Term < o.Term || e.Term == o.Term && e.Index < o.Index
}

// max returns the later of two ends.
func (e End) max(o End) End {
	if e.Before(o) {
		return o
	}
	return e
}

// lastEntry returns a replica's last entry: that of the log, or that of the newest snapshot if no
// log entry follows the snapshot. Fields other than the index and term may be unset.
//
// The result "replaced" is true if the log does not match the snapshot (see Diverges). The whole
// log is then obsolete, and lastEntry returns the snapshot's last entry.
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
		if replaced, err = Diverges(logs, end); err != nil || replaced {
			return end, replaced, err
		}
	}
	if last > end.Index {
		err = logs.GetLog(last, &end)
	}
	return end, false, err
}

// LogEnd is like Node.LogEnd, but for a group that is not open. o.Snapshots may be nil. The result
// consists of:
//   - Term: this node's current term, from the stable store. It may be later than the term of the
//     last entry.
//   - Index: the index of the last stored entry. For the child of a split, it is at least the log
//     index of the split (see firstKey).
//
// If the node's release position is later than this pair, LogEnd returns the release position
// instead.
func LogEnd(o *Options) (known End, err error) {
	if known.Term, err = stableUint64(o.Stable, termKey); err != nil {
		return known, err
	}
	first, err := stableUint64(o.Stable, firstKey)
	if err != nil {
		return known, err
	}
	at, err := ReleasedAt(o.Stable)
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

// Diverges reports whether a log does not match the given committed entry. That is the case if the
// log ends before the entry's index, or has an entry of another term at that index. Diverges
// returns false if the log is empty, or begins after that index.
func Diverges(logs raft.LogStore, committed raft.Log) (bool, error) {
	var entry raft.Log
	err := logs.GetLog(committed.Index, &entry)
	if !errors.Is(err, raft.ErrLogNotFound) {
		return err == nil && entry.Term != committed.Term, err
	}
	// The log has no entry at that index. Either the log ends before the index (a mismatch), or it
	// begins after the index (no mismatch). FirstIndex tells which. Call it only after GetLog,
	// because compaction may have just removed the entry. A first index from before that compaction
	// would wrongly indicate a mismatch.
	first, err := logs.FirstIndex()
	return first != 0 && first <= committed.Index, err
}

// snapshotEntry reconstructs the last log entry that a snapshot covers, from the snapshot's
// metadata. If that entry is a configuration entry, the metadata has all of its content. For any
// other entry, the result is a placeholder with only an index and a term, which is enough to
// compare logs. checkedTransport makes sure that no placeholder is sent to another node.
func snapshotEntry(s *raft.SnapshotMeta) raft.Log {
	last := raft.Log{Index: s.Index, Term: s.Term, Type: logPlaceholder}
	if s.ConfigurationIndex == s.Index {
		last.Type, last.Data = raft.LogConfiguration, raft.EncodeConfiguration(s.Configuration)
	}
	return last
}

// Clear deletes all entries of a log. To drop a closed replica, call it before deleting the
// snapshots. In the other order, a crash in between would leave a log without the snapshot that
// precedes it, and the replica could not be opened.
func Clear(logs raft.LogStore) error {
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

// ErrGap reports that entries are missing between the newest snapshot and the log, because the
// snapshot that covered them is gone.
var ErrGap = errors.New("the log does not continue the newest snapshot")

// checkContinuity returns ErrGap if entries are missing between the newest snapshot and the log.
// Raft would panic on such a gap. If there is no gap, it returns the last entry that the snapshot
// covers.
//
// It also clears the log if the log does not match the snapshot (see Diverges). Such a log is left
// over if the node crashed after storing a leader's snapshot, but before deleting the old log.
// Clearing it loses nothing, because any of its entries after the snapshot's index conflict with
// committed entries.
func checkContinuity(o *Options) (base raft.Log, err error) {
	if _, replaced, err := lastEntry(o.Logs, o.Snapshots); err != nil {
		return base, err
	} else if replaced {
		if err := Clear(o.Logs); err != nil {
			return base, fmt.Errorf("drop a log that a snapshot has replaced: %w", err)
		}
	}
	return LogBase(o.Logs, o.Snapshots)
}

// LogBase returns the last entry that the newest snapshot covers, or ErrGap. It changes nothing.
func LogBase(logs raft.LogStore, store raft.SnapshotStore) (base raft.Log, err error) {
	first, err := logs.FirstIndex()
	if err != nil {
		return base, fmt.Errorf("read log: %w", err)
	}
	snapshots, err := store.List()
	if err != nil {
		return base, fmt.Errorf("read snapshots: %w", err)
	}
	if len(snapshots) > 0 {
		base = snapshotEntry(snapshots[0])
	}
	if first > base.Index+1 {
		return base, fmt.Errorf("%w: it begins at index %d and the newest snapshot ends at %d: "+
			"put the missing snapshot file back, or %s", ErrGap, first, base.Index, formats.Remedy)
	}
	return base, nil
}

// SetTerm overwrites the current term in a group's stable store. The group's next election is then
// for a later term than the given one. Call SetTerm only while the group is not open, because a
// running Raft keeps its term in memory.
func SetTerm(stable raft.StableStore, term uint64) error {
	return stable.SetUint64([]byte(termKey), term)
}

// raiseTerm sets the current term in the stable store to the given term, unless the stored term is
// already at least as high. The group's next election is then for a later term than the given one.
func raiseTerm(stable raft.StableStore, term uint64) error {
	known, err := stableUint64(stable, termKey)
	if err != nil {
		return err
	}
	if known >= term {
		return nil
	}
	return SetTerm(stable, term)
}
