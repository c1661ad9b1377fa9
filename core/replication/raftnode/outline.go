package raftnode

import (
	"fmt"

	"github.com/hashicorp/raft"
)

// Raft bounds what it reads from the log by the number of entries, whatever their size: 64 for each
// request to a follower, and 8,192 for the state machine. So it gets outlines, which are entries
// with commands but without their data. The data is read when an entry is sent or applied.

// outliner is a log store that can describe an entry with commands without reading it.
type outliner interface {
	// Outline returns the term of an entry and about the size of its data. ok is false for other
	// kinds of entries, and for those that the log does not hold.
	Outline(index uint64) (term uint64, size int, ok bool)
}

// outlinedLog is a log store that returns outlines if the store below it can.
type outlinedLog struct {
	raft.LogStore
	outliner outliner // may be nil
}

func newOutlinedLog(logs raft.LogStore) outlinedLog {
	o, _ := logs.(outliner)
	return outlinedLog{logs, o}
}

// IsOutline reports whether an entry lacks its data, which Owner.Load reads.
func IsOutline(e *raft.Log) bool { return e.Type == raft.LogCommand && e.Data == nil }

// GetLog implements raft.LogStore.
func (l outlinedLog) GetLog(index uint64, e *raft.Log) error {
	if l.outliner != nil {
		if term, _, ok := l.outliner.Outline(index); ok {
			*e = raft.Log{Index: index, Term: term, Type: raft.LogCommand}
			return nil
		}
	}
	return l.LogStore.GetLog(index, e)
}

// size returns about how many bytes an entry has once it is loaded.
func (l outlinedLog) size(e *raft.Log) int {
	if l.outliner == nil || !IsOutline(e) {
		return len(e.Data) + len(e.Extensions)
	}
	_, size, _ := l.outliner.Outline(e.Index)
	return size
}

// load returns an entry with its data, and leaves e unchanged. It fails if the log has dropped or
// replaced the entry. Entries with the same index and term are the same (Raft's log matching
// property).
func (l outlinedLog) load(e *raft.Log) (*raft.Log, error) {
	if l.outliner == nil || !IsOutline(e) {
		return e, nil
	}
	whole := new(raft.Log)
	if err := l.LogStore.GetLog(e.Index, whole); err != nil {
		return nil, fmt.Errorf("read entry %d: %w", e.Index, err)
	}
	if whole.Term != e.Term {
		return nil, errDeposed
	}
	return whole, nil
}

// Trailing returns how many entries Options.TrailingLogs and TrailingBytes keep at the moment.
func (n Owner) Trailing() uint64 {
	o, last := &n.options, n.raft.LastIndex()
	if n.log.outliner == nil || o.TrailingBytes == nil {
		return o.TrailingLogs
	}
	most := o.TrailingBytes()
	for kept, bytes := uint64(0), int64(0); kept < min(o.TrailingLogs, last); kept++ {
		_, size, _ := n.log.outliner.Outline(last - kept)
		bytes += int64(size)
		if bytes > most {
			return max(kept, 1)
		}
	}
	return o.TrailingLogs
}

// entryLoader is a transport that takes outlines in requests, and loads only those that it is about
// to send.
type entryLoader interface {
	LoadEntries(size func(*raft.Log) int, load func(*raft.Log) (*raft.Log, error))
}

// loadAll replaces the outlines of a request by whole entries, unless the transport does that.
func (t *checkedTransport) loadAll(request *raft.AppendEntriesRequest) error {
	if _, ok := t.Transport.(entryLoader); ok {
		return nil
	}
	for i, outline := range request.Entries {
		whole, err := t.node.log.load(outline)
		if err != nil {
			return err // a retry needs the outline
		}
		request.Entries[i] = whole
	}
	return nil
}
