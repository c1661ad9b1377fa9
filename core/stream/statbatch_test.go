package stream

import (
	"errors"
	"reflect"
	"testing"
)

// The heartbeat asks for thousands of deleted streams, and begins under the replica's lock.
func TestAStatBatchReadsTheIndexOnlyWhenItFinishes(t *testing.T) {
	const streams = 40
	m := flushedIdleGroup(t, streams)
	for i := range 10 {
		m.Apply(&Command{Op: OpDelete, Name: numberedName(i)}, nil)
	}
	spillNow(t, m, SpillOptions{})
	for i := 10; i < 15; i++ {
		m.Apply(&Command{Op: OpAppend, Name: numberedName(i), Data: []byte("more")}, nil)
	}
	m.Apply(&Command{Op: OpSplit, Group: 1}, nil)
	var names []Name
	want := make(map[Name]StatResult)
	for i := range streams + 5 {
		info, err := m.Stat(numberedName(i), 1)
		names, want[numberedName(i)] = append(names, numberedName(i)), StatResult{info, err}
	}

	tables := m.streams.index.Tables.(*memoryTables)
	before := tables.lookups()
	batch := m.BeginStats(names, 1)
	if n := tables.lookups() - before; n > 0 {
		t.Errorf("BeginStats has made %d lookups", n)
	}
	for _, name := range names {
		m.Apply(&Command{Op: OpDelete, Name: name}, nil)
	}
	spillNow(t, m, SpillOptions{Rewrite: true})
	if got, err := batch.Finish(); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %v with the error %v, want %v", got, err, want)
	}
}

// A failed lookup must not make a stream appear deleted.
func TestAStatBatchReportsDamage(t *testing.T) {
	m := flushedIdleGroup(t, 3)
	oldestTable(m).damaged = true
	if _, err := m.BeginStats([]Name{numberedName(0)}, 1).Finish(); !errors.Is(err, ErrIndex) {
		t.Errorf("Finish: %v", err)
	}
}
