package stream

import (
	"bytes"
	"context"
	"errors"
	"math"
	"slices"
	"testing"
)

func TestMergesKeepTheTablesFewWhileSpillsStaySmall(t *testing.T) {
	const batch, batches = 10, 200
	m := NewMachine(0)
	m.UseIndex(newIndex(batch))
	tables := m.streams.index.Tables.(*memoryTables)
	var p *Merge
	for i := range batch * batches {
		m.Apply(&Command{Op: OpCreate, Name: numberedName(i), Expiry: Forever()}, nil)
		if i%batch != batch-1 {
			continue
		}
		o := SpillOptions{MaxMergeBytes: 2 * batch}
		if p != nil {
			o.Leave = p.Newest()
		}
		spillNow(t, m, o)
		if rows := m.NewestTable().Size(); rows > 3*batch {
			t.Fatalf("a spill has written %d rows", rows)
		}
		if p != nil && (p.Write(t.Context()) != nil || !m.EndMerge(p)) {
			t.Fatal("a spill has spoiled a merge")
		}
		p = m.BeginMerge(SpillOptions{})
		if n := len(m.streams.disk.stack); n > 8 {
			t.Fatalf("%d tables for %d streams", n, i+1)
		}
	}
	written := 0
	for _, table := range tables.all {
		written += len(table.rows)
	}
	if most := 12 * batch * batches; written > most {
		t.Errorf("%d rows were written, want at most %d", written, most)
	}
}

func TestARewriteInTwoStepsLeavesNothingOutdated(t *testing.T) {
	m, _ := idleGroup(t, 3)
	old := oldestTable(m)
	m.Apply(&Command{Op: OpDelete, Name: numberedName(0)}, nil)
	m.Apply(&Command{Op: OpAppend, Name: numberedName(1), ContentType: m.mustGet(t, 1).media.contentType, Data: []byte("x")}, nil)
	if _, pinned := m.Cached(); pinned != 1 {
		t.Fatalf("%d streams have unflushed bytes", pinned)
	}
	o := SpillOptions{Published: math.MaxUint64, Rewrite: true, Leave: m.NewestTable()}
	spillNow(t, m, o)
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	p, read := m.BeginMerge(o), old.reads
	if err := p.Write(canceled); !errors.Is(err, context.Canceled) || m.EndMerge(p) || old.reads > read+1 {
		t.Errorf("a canceled merge has read %d rows: %v", old.reads-read, err)
	}
	if p = m.BeginMerge(o); p.Write(t.Context()) != nil || !m.EndMerge(p) || len(m.streams.disk.stack) != 1 {
		t.Fatal("not merged")
	}
	if rows := oldestTable(m).rows; len(rows) == 0 || slices.ContainsFunc(rows, func(r row) bool { return !bytes.HasSuffix(r.key, []byte(numberedName(2))) }) {
		t.Errorf("the rows are %q", rows)
	}
	if m.mustGet(t, 1).tail != 1 || m.Streams() != 2 {
		t.Error("a stream has changed")
	}
}

func (m *Machine) mustGet(t *testing.T, i int) *state {
	t.Helper()
	s, ok := m.streams.Get(numberedName(i))
	if !ok {
		t.Fatalf("stream %d is missing", i)
	}
	return s
}

func TestLoadingASnapshotWritesEachEntryFewTimes(t *testing.T) {
	const batch, streams = 4, 3000 // as many batches as 10 million streams make
	from, _ := idleGroup(t, streams)
	var snapshot bytes.Buffer
	if _, err := from.Freeze().WriteTo(&snapshot); err != nil {
		t.Fatal(err)
	}
	index := newIndex(batch)
	m, err := index.ReadSnapshot(&snapshot)
	if err != nil {
		t.Fatal(err)
	}
	written := 0
	for _, table := range index.Tables.(*memoryTables).all {
		written += len(table.rows)
	}
	if times, tables := float64(written)/(2*streams), len(m.streams.disk.stack); times > 5.5 || tables > 15 {
		t.Errorf("each row was written %.1f times, and there are %d tables", times, tables)
	}
}
