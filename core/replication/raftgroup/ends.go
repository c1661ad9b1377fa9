package raftgroup

import (
	"errors"
	"fmt"

	"github.com/hashicorp/raft"
)

// tail is the last entry that a node has, its index and term at least, in its log or in
// its newest snapshot. The snapshot has replaced a log that does not go through it.
func tail(logs raft.LogStore, snapshots raft.SnapshotStore) (end raft.Log, replaced bool, err error) {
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
		if replaced, err = leaves(logs, end); err != nil || replaced {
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
	if known.Term, err = number(o.Stable, termKey); err != nil {
		return known, err
	}
	first, err := number(o.Stable, firstKey)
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
		end, _, err = tail(o.Logs, o.Snapshots)
	}
	known.Index = max(end.Index, first)
	return known.since(at), err
}

// number returns a stable value, 0 if there is none.
func number(stable raft.StableStore, key string) (uint64, error) {
	value, err := stable.GetUint64([]byte(key))
	if err != nil && err.Error() != "not found" {
		return 0, fmt.Errorf("read %s: %w", key, err)
	}
	return value, nil
}

// leaves reports whether a log does not go through an entry that is committed: it ends
// before, or has another one there. One that is empty or begins later does not.
func leaves(logs raft.LogStore, committed raft.Log) (bool, error) {
	var entry raft.Log
	err := logs.GetLog(committed.Index, &entry)
	if !errors.Is(err, raft.ErrLogNotFound) {
		return err == nil && entry.Term != committed.Term, err
	}
	// Only now: the entry may have been there until it was dropped a moment ago.
	first, err := logs.FirstIndex()
	return first != 0 && first <= committed.Index, err
}

// lastOf is the last entry that a snapshot covers, as far as the snapshot knows it: all of
// it if it changed the members. Otherwise it is a placeholder with index and term, for
// comparisons only. checkedTransport keeps it from being sent.
func lastOf(s *raft.SnapshotMeta) raft.Log {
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
