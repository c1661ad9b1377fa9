package raftlog

import (
	"errors"
	"testing"

	"github.com/hashicorp/raft"

	"ursula/core/storage/journal"
	"ursula/core/storage/vfs/faultfs"
)

func emptySet(t *testing.T) *Set {
	t.Helper()
	s, err := Open(journal.Options{FS: faultfs.New(), Dir: "j", Shards: 1, SegmentBytes: 4 << 20, RetryAfter: -1})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	return s
}

func store(t *testing.T, l *Log, entries ...*raft.Log) {
	t.Helper()
	if err := l.StoreLogs(entries); err != nil {
		t.Fatal(err)
	}
}

func TestOnlyTheLastEntriesAreCached(t *testing.T) {
	l, data := emptySet(t).Log(0), []byte("x")
	const last = 10
	for i := uint64(1); i <= last; i++ {
		store(t, l, &raft.Log{Index: i, Data: data})
	}
	for i := uint64(1); i <= last; i++ {
		var e raft.Log
		if err := l.GetLog(i, &e); err != nil || e.Index != i {
			t.Fatalf("entry %d is %+v, %v", i, e, err)
		}
		if cached := &e.Data[0] == &data[0]; cached != (i > last-cacheEntries) {
			t.Errorf("entry %d: cached = %v", i, cached)
		}
	}
}

func TestOverwrittenEntriesLeaveTheCache(t *testing.T) {
	const last = 6
	for from := uint64(1); from <= last; from++ {
		for to := from; to <= last+cacheEntries; to++ {
			l := emptySet(t).Log(0)
			for i := uint64(1); i <= last; i++ {
				store(t, l, &raft.Log{Index: i, Term: 1})
			}
			var later []*raft.Log
			for i := from; i <= to; i++ {
				later = append(later, &raft.Log{Index: i, Term: 2})
			}
			store(t, l, later...)
			for i := from; i <= max(to, last); i++ {
				var e raft.Log
				if err := l.GetLog(i, &e); i <= to && e.Term != 2 || i > to && !errors.Is(err, raft.ErrLogNotFound) {
					t.Fatalf("after storing %d to %d, entry %d is %+v, %v", from, to, i, e, err)
				}
			}
		}
	}
}

func TestCachesShareOneLimit(t *testing.T) {
	s, data := emptySet(t), make([]byte, 1<<20)
	for group := range uint32(10) {
		store(t, s.Log(group), &raft.Log{Index: 1, Data: data[:1]}) // it keeps all of data alive
		store(t, s.Log(group), &raft.Log{Index: 2, Data: data[:1]})
		held := 0
		for _, l := range s.logs {
			held += len(l.cache.entries) * len(data)
		}
		if held > cacheBytes {
			t.Fatalf("%d logs cache %d bytes", group+1, held)
		}
	}
}
