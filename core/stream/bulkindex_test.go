package stream

import (
	"bytes"
	"errors"
	"slices"
	"testing"
)

// checkpointOf returns the counters and the entries of n streams. Some have a TTL, and some are
// forks.
func checkpointOf(t *testing.T, n int) (counters []byte, entries [][]byte) {
	m := NewMachine(0)
	var last *Info
	apply := func(c Command) {
		c.Now = 1
		r, _ := m.Apply(&c, nil)
		if r.Err != nil {
			t.Fatal(r.Err)
		}
		last = r.Info
	}
	for i := range n {
		c := Command{Op: OpCreate, Name: numberedName(i), ContentType: DefaultContentType, Expiry: Forever()}
		if i%10 == 1 {
			c.Expiry.TTL = int64(10*n - i)
		}
		if i%100 != 99 {
			apply(c)
			continue
		}
		c.Fork = &Fork{Source: last.Name, SourceID: last.ID, Depth: 1, Ref: "ref"}
		apply(c)
		apply(Command{Op: OpRetain, Name: c.Fork.Source, ID: c.Fork.SourceID, Ref: "ref"})
		apply(Command{Op: OpActivate, Name: c.Name, Ref: "ref"})
	}
	cut := m.Cut(Base{})
	defer cut.Release()
	if err := cut.Each(func(s Changed) bool { entries = append(entries, s.Entry(nil, nil)); return true }); err != nil {
		t.Fatal(err)
	}
	return cut.State(), entries
}

// resumed is the time of a restore.
const resumed = 7

func rebuildAll(x *Index, counters []byte, entries [][]byte) (*Machine, error) {
	r, err := NewRebuild(x, counters, nil)
	if err != nil {
		return nil, err
	}
	r.Resume(resumed)
	err = r.AddAll(len(entries), func(add func([]byte) error) error {
		for _, entry := range entries {
			if err := add(entry); err != nil {
				return err
			}
		}
		return nil
	})
	return r.Machine(nil), err
}

// restoreAll takes the steps of a restore. The state also gets a deletion and unflushed bytes.
func restoreAll(t *testing.T, x *Index, counters []byte, entries [][]byte) *Machine {
	m, err := rebuildAll(x, counters, entries)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []Command{
		{Op: OpAppend, Name: numberedName(11), ContentType: DefaultContentType, Data: []byte("x"), Now: 2},
		{Op: OpDelete, Name: numberedName(21), Now: 2},
	} {
		if r, _ := m.Apply(&c, nil); r.Err != nil {
			t.Fatal(r.Err)
		}
	}
	groups, groupOf := []*Machine{m}, func(Name) int { return 0 }
	SeverForks(groups, groupOf, nil)
	lost := Reconcile(groups, groupOf, resumed)
	m.Renew(1<<40, nil, 0)
	if m.Err() != nil || len(lost.Forks) > 0 {
		t.Fatalf("lost %v: %v", lost.Forks, m.Err())
	}
	return m
}

func TestRestoreWorkIsLinear(t *testing.T) {
	for _, streams := range []int{400, 4000} {
		counters, entries := checkpointOf(t, streams)
		x := newIndex(8)
		restoreAll(t, x, counters, entries).Release()
		written, read := 0, 0
		for _, table := range x.Tables.(*memoryTables).all {
			written, read = written+len(table.rows), read+table.reads
			if table.refs != 0 {
				t.Fatalf("table %d keeps %d references", table.id, table.refs)
			}
		}
		t.Logf("%d streams: %d rows written, %d read", streams, written, read)
		// Each entry is written twice and read once. The rest is for secondary keys and forks.
		if written > 3*streams || read > 2*streams {
			t.Errorf("%d streams: %d rows written, %d read", streams, written, read)
		}
	}
}

func TestRestoreWithIndexEqualsOneInMemory(t *testing.T) {
	counters, entries := checkpointOf(t, 500)
	m, inMemory := restoreAll(t, newIndex(1), counters, entries), restoreAll(t, nil, counters, entries)
	var got, want bytes.Buffer
	_, err := m.Freeze().WriteTo(&got)
	_, _ = inMemory.Freeze().WriteTo(&want)
	if err != nil || !bytes.Equal(got.Bytes(), want.Bytes()) {
		t.Fatalf("the states differ: %v", err)
	}
	if cached, _ := m.Cached(); cached != 1 {
		t.Errorf("%d entries are in memory, want the one with unflushed bytes", cached)
	}
	var keys, wantKeys []string
	var sum uint64
	inMemory.streams.Scan(func(_ Name, s *state) bool {
		if !s.mustStayCached() {
			sum += s.checksum()
			for _, key := range append(s.secondaryKeys(), entryKey(s.name)) {
				wantKeys = append(wantKeys, string(key))
			}
		}
		return true
	})
	slices.Sort(wantKeys)
	err = m.streams.disk.merge(m.streams.disk.all(), nil, []byte{0xff}, func(key, _ []byte, _ *layer) bool {
		keys = append(keys, string(key))
		return true
	})
	if err != nil || !slices.Equal(keys, wantKeys) || m.streams.sum != sum {
		t.Errorf("%d keys with the checksum %x, want %d with %x: %v", len(keys), m.streams.sum, len(wantKeys), sum, err)
	}
}

func TestRebuildRefusesEntriesOutOfOrder(t *testing.T) {
	counters, entries := checkpointOf(t, 20)
	for _, repeated := range []int{3, 19} {
		if _, err := rebuildAll(newIndex(8), counters, append(entries, entries[repeated])); !errors.Is(err, ErrCodec) {
			t.Errorf("entry %d again: %v", repeated, err)
		}
	}
}

func TestUpdateAllDoesNotHideDamage(t *testing.T) {
	m, _ := idleGroup(t, 20)
	oldestTable(m).damaged = true
	m.Renew(1<<40, nil, 0)
	if err := m.Err(); !errors.Is(err, ErrIndex) {
		t.Errorf("got %v, want ErrIndex", err)
	}
}
