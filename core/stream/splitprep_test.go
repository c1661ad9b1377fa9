package stream

import (
	"bytes"
	"context"
	"errors"
	"testing"
)

// flushedIdleGroup returns a machine whose n streams have flushed bytes, and are in the index.
func flushedIdleGroup(t *testing.T, n int) *Machine {
	m := NewMachine(0)
	m.UseIndex(newIndex(n))
	for i := range n {
		m.Apply(&Command{Op: OpCreate, Name: numberedName(i), Data: []byte("bytes"), Attributes: []byte(`{"a":1}`), Expiry: Forever()}, nil)
	}
	flush := flushAll(m)
	m.Apply(&flush, nil)
	spillNow(t, m, SpillOptions{})
	return m
}

func localSnapshot(t *testing.T, m *Machine) []byte {
	t.Helper()
	var b bytes.Buffer
	if err := m.Freeze().WriteLocal(&b); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// A local snapshot has all totals, so equal snapshots show that the preparation has missed no
// change.
func TestAPreparedSplitReadsNoRow(t *testing.T) {
	const streams = 300
	change := func(m *Machine, from int) {
		for i := from; i < from+30; i += 3 {
			m.Apply(&Command{Op: OpAppend, Name: numberedName(i), Data: []byte("more"), Close: true}, nil)
			m.Apply(&Command{Op: OpDelete, Name: numberedName(i + 1)}, nil)
			m.Apply(&Command{Op: OpCreate, Name: numberedName(streams + i), Expiry: Forever()}, nil)
		}
		flush := flushAll(m)
		m.Apply(&flush, nil)
	}
	play := func(prepare bool) (parent, child []byte, reads int) {
		m := flushedIdleGroup(t, streams)
		change(m, 0)
		var p *SplitPreparation
		if prepare {
			p = m.BeginPreparation(1, false)
		}
		change(m, 30)
		spillNow(t, m, SpillOptions{})
		if prepare {
			p.Scan(t.Context(), func() {})
			if m.Prepared(1, false) {
				t.Error("the machine relies on its totals before it has the result of the scan")
			}
			if err := m.EndPreparation(p); err != nil || !m.Prepared(1, false) || m.Prepared(2, false) || m.Prepared(1, true) {
				t.Fatalf("the machine must be prepared for exactly one split: %v", err)
			}
		}
		change(m, 60)
		tables, split := m.streams.index.Tables.(*memoryTables).all, &Command{Op: OpSplit, Group: 1}
		for _, table := range tables {
			table.reads = 0
		}
		fetched := m.FetchEntry(AppendToBatch(BeginBatch(nil), split)).Read()
		if r, _ := m.Apply(split, nil); fetched != nil || r.Err != nil {
			t.Fatal(fetched, r.Err)
		}
		for _, table := range tables {
			reads += table.reads
		}
		other, err := m.Child().Machine()
		if err != nil {
			t.Fatal(err)
		}
		if m.Streams()+other.Streams() != streams || other.Streams() < streams/3 {
			t.Errorf("the parent has %d streams and the child %d, want about half of %d each", m.Streams(), other.Streams(), streams)
		}
		return localSnapshot(t, m), localSnapshot(t, other), reads
	}
	parent, child, reads := play(true)
	wantParent, wantChild, unprepared := play(false)
	if reads != 0 || unprepared < streams {
		t.Errorf("the split read %d rows, want none; without a preparation %d, want all", reads, unprepared)
	}
	if !bytes.Equal(parent, wantParent) || !bytes.Equal(child, wantChild) {
		t.Error("a prepared replica differs from one that was not")
	}
}

func TestAnUnfinishedPreparationIsNotUsed(t *testing.T) {
	const streams = 100
	for name, c := range map[string]struct {
		interrupt func(m *Machine, cancel func())
		want      error
	}{
		"canceled": {func(_ *Machine, cancel func()) { cancel() }, context.Canceled},
		"damaged":  {func(m *Machine, _ func()) { oldestTable(m).err = errDamage }, ErrIndex},
	} {
		m := flushedIdleGroup(t, streams)
		ctx, cancel := context.WithCancel(t.Context())
		p := m.BeginPreparation(1, false)
		p.Scan(ctx, func() { c.interrupt(m, cancel) })
		if err := m.EndPreparation(p); !errors.Is(err, c.want) || m.Prepared(1, false) {
			t.Errorf("%s: prepared is %t with the error %v, want false with %v", name, m.Prepared(1, false), err, c.want)
		}
		cancel()
	}

	// The node cannot open the child before the scan has ended.
	m, rows := flushedIdleGroup(t, streams), 0
	p := m.BeginPreparation(1, false)
	p.Scan(t.Context(), func() {
		if rows++; rows == 10 {
			m.Apply(&Command{Op: OpSplit, Group: 1}, nil)
		}
	})
	child, _ := m.Child().Machine()
	if err := m.EndPreparation(p); err != nil || rows != 10 || m.Streams()+child.Streams() != streams || m.Prepared(2, false) {
		t.Errorf("after a split at row 10, the scan ended at row %d with %v, and %d + %d streams are left", rows, err, m.Streams(), child.Streams())
	}
}

// A leader proposes a split again if it has not learned the outcome. And a split may be applied
// just before a preparation begins, whose scan would then keep the node from opening the child.
func TestARepeatedSplitReadsNoRow(t *testing.T) {
	m, split := flushedIdleGroup(t, 100), &Command{Op: OpSplit, Group: 1}
	m.Apply(split, nil)
	table := oldestTable(m)
	table.reads = 0
	if err := m.FetchEntry(AppendToBatch(BeginBatch(nil), split)).Read(); err != nil || table.reads != 0 {
		t.Errorf("the repeated entry read %d rows, with the error %v", table.reads, err)
	}
	if m.BeginPreparation(1, false) != nil {
		t.Error("the machine prepares a split that it has applied")
	}
}
