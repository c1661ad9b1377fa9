package stream

import (
	"bytes"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"testing"
)

// tangledCheckpoint has streams of all shapes, so that a decoder which reuses memory goes from each
// to the others. Every 50th is a source with reference rows, and every 100th a fork without its
// source.
func tangledCheckpoint(t *testing.T, n int) (counters []byte, entries [][]byte) {
	m := NewMachine(0)
	apply := func(c Command) *Info {
		c.Now, c.ContentType = 1, DefaultContentType
		r, _ := m.Apply(&c, nil)
		if r.Err != nil {
			t.Fatal(c.Op, r.Err)
		}
		return r.Info
	}
	var source *Info
	for i := range n {
		c := Command{Op: OpCreate, Name: numberedName(i), Expiry: Forever()}
		if i%7 == 0 {
			c.Expiry.TTL = 100
		}
		if i%50 >= 1 && i%50 <= 4 {
			c.Fork = &Fork{Source: source.Name, SourceID: source.ID, Depth: 1, Ref: nthRef(i)}
			apply(Command{Op: OpRetain, Name: source.Name, ID: source.ID, Ref: c.Fork.Ref})
		} else if i%100 == 5 {
			c.Fork = &Fork{Source: "v1/missing", SourceID: 1, Depth: 1, Ref: nthRef(i)}
		}
		if info := apply(c); i%50 == 0 {
			source = info
		}
		if c.Fork != nil {
			apply(Command{Op: OpActivate, Name: c.Name, Ref: c.Fork.Ref})
		}
		appends := i % 3
		if i%40 == 7 {
			appends = FewRanges + 1
		}
		for p := range appends {
			apply(Command{Op: OpAppend, Name: c.Name, Data: make([]byte, 1+i%100), Producer: Producer{ID: fmt.Sprint(i, "-", p)}})
			for _, f := range m.FlushCandidates(1 << 20) {
				ranges := []FlushedRange{{Name: f.Name, ID: f.ID, From: f.From, To: f.To}}
				apply(Command{Op: OpFlush, Flush: &Flush{Object: m.LastObject() + 1, Size: 1000, Ranges: ranges}})
			}
		}
	}
	cut := m.Cut(Base{})
	defer cut.Release()
	if err := cut.Each(func(s Changed) bool { entries = append(entries, s.Entry(nil, nil)); return true }); err != nil {
		t.Fatal(err)
	}
	return cut.State(), entries
}

// restoreTangled takes the steps of a restore, with the deletion of a source and of a plain stream.
// It also returns the bytes for the report.
func restoreTangled(t *testing.T, x *Index, streams int) (m *Machine, listed uint64) {
	counters, entries := tangledCheckpoint(t, streams)
	r, err := NewRebuild(x, counters, nil)
	if err != nil {
		t.Fatal(err)
	}
	r.Resume(resumed)
	err = r.AddAll(len(entries), func(add func([]byte) error) (err error) {
		for _, entry := range entries {
			err = errors.Join(err, add(entry))
		}
		return err
	})
	m = r.Machine(func(uint64) int64 { return 1000 })
	m.Tombstone(numberedName(50), MaxIncarnation)
	m.Tombstone(numberedName(20), MaxIncarnation)
	groups, groupOf := []*Machine{m}, func(Name) int { return 0 }
	SeverForks(groups, groupOf, nil)
	lost := Reconcile(groups, groupOf, resumed)
	listed = m.ListedBytes()
	m.Renew(1<<40, nil, resumed+1)
	if err != nil || m.Err() != nil || len(lost.Forks) != streams/100 {
		t.Fatalf("lost %v: %v, %v", lost.Forks, err, m.Err())
	}
	return m, listed
}

// handOver returns the machine that a new replica gets from m, and the replica's index.
func handOver(t *testing.T, m *Machine) (*Machine, *Index) {
	x := newIndex(8)
	s, err := m.HandOver(func(from Table) (Table, error) {
		copied, err := x.Tables.Write(0, func(func(key, value []byte) error) error { return nil })
		copied.(*memoryTable).rows = slices.Clone(from.(*memoryTable).rows)
		return copied, err
	})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Release()
	var local bytes.Buffer
	if err := s.WriteLocal(&local); err != nil {
		t.Fatal(err)
	}
	received, err := x.ReadSnapshot(&local)
	if err != nil {
		t.Fatal(err)
	}
	return received, x
}

func TestAHandOverGivesTheStateOfAPortableSnapshot(t *testing.T) {
	inMemory, _ := restoreTangled(t, nil, 300)
	var wantListed uint64
	inMemory.Each("", inMemory.Time(), func(info Info) bool { wantListed += info.Tail - max(info.Base, info.First); return true })
	for _, batch := range []int{1, 8, 100} {
		want, err := newIndex(batch).ReadSnapshot(bytes.NewReader(portable(t, inMemory)))
		if err != nil {
			t.Fatal(err)
		}
		m, listed := restoreTangled(t, newIndex(batch), 300)
		if !m.CanHandOver() || listed != wantListed {
			t.Fatalf("batch %d: can hand over: %v; %d bytes, want %d", batch, m.CanHandOver(), listed, wantListed)
		}
		got, _ := handOver(t, m)
		m.Release()
		if !bytes.Equal(portable(t, got), portable(t, want)) {
			t.Errorf("batch %d: the states differ", batch)
		}
		derived := func(m *Machine) []any {
			s := &m.streams
			return []any{
				m.logIndex, s.changed, s.flushStamp, s.stampFloor, s.sum, s.count, m.local.internal, m.local.expired,
				m.BucketUsage(DefaultBucket, resumed), tree(&m.objects).Values(),
			}
		}
		if !reflect.DeepEqual(derived(got), derived(want)) {
			t.Errorf("batch %d: got %v, want %v", batch, derived(got), derived(want))
		}
	}
}

// requireExactKeys spills a machine, and compares the secondary keys in its tables with those that
// its entries call for. It returns how many there are of each kind.
func requireExactKeys(t *testing.T, m *Machine) map[byte]int {
	t.Helper()
	spillNow(t, m, SpillOptions{})
	var got, want []string
	kinds := make(map[byte]int)
	err := m.streams.disk.merge(m.streams.disk.all(), nil, nil, func(key, value []byte, _ *layer) bool {
		if key[0] != keyEntry && len(value) > 0 {
			got = append(got, string(key))
			kinds[key[0]]++
		}
		return true
	})
	sum := uint64(0)
	m.streams.Scan(func(_ Name, s *state) bool {
		sum += s.checksum()
		for _, key := range s.secondaryKeys() {
			want = append(want, string(key))
		}
		return true
	})
	slices.Sort(want)
	if err != nil || !slices.Equal(got, want) || sum != m.streams.sum {
		t.Fatalf("%d keys, want %d; checksum %x, want %x; %v", len(got), len(want), m.streams.sum, sum, err)
	}
	return kinds
}

func TestHandedOverTablesServeCheckpointsSplitsAndMerges(t *testing.T) {
	const installedAt = 5
	for _, batch := range []int{1, 8, 100} {
		restored, _ := restoreTangled(t, newIndex(batch), 300)
		m, _ := handOver(t, restored)
		m.At(installedAt)
		if kinds := requireExactKeys(t, m); kinds[keyDeadline] == 0 || kinds[keyFragmented] == 0 || kinds[keyRetained] == 0 {
			t.Fatalf("batch %d: a kind of key is missing: %v", batch, kinds)
		}

		// A root of the old cluster may have a lower or a higher index than the new log.
		for _, index := range []uint64{0, installedAt - 1, installedAt + 1} {
			cut, entries := m.Cut(Base{Index: index, Committed: true}), 0
			err := cut.Each(func(Changed) bool { entries++; return true })
			cut.Release()
			if err != nil || !cut.Full || entries != m.streams.count {
				t.Errorf("batch %d, after index %d: %d of %d entries, %v", batch, index, entries, m.streams.count, err)
			}
		}

		streams := m.streams.count
		if r, _ := m.Apply(&Command{Op: OpSplit, Group: 1, AllSlots: true, Now: resumed + 2, Index: installedAt + 1}, nil); r.Err != nil {
			t.Fatal(r.Err)
		}
		child, err := m.Child().Machine()
		if err != nil || child.streams.count != streams {
			t.Fatalf("batch %d: the child lacks streams: %v", batch, err)
		}
		requireExactKeys(t, child)
		spillNow(t, child, SpillOptions{Rewrite: true})
		requireExactKeys(t, child)
	}
}

func TestARestoreWritesEachEntryTwiceAndHandsItOverUnread(t *testing.T) {
	const streams = 2000
	scratch := newIndex(1000)
	m, _ := restoreTangled(t, scratch, streams)
	received, own := handOver(t, m)
	m.Release()
	received.Release()
	written, scanned := 0, 0
	for _, table := range scratch.Tables.(*memoryTables).all {
		written, scanned = written+len(table.rows), scanned+table.reads-table.gets
	}
	t.Logf("%d rows written, %d scanned", written, scanned)
	// One scan is Renew's. The other looks only at names, for the reference rows.
	if written > 3*streams || scanned > 3*streams {
		t.Errorf("%d streams: %d rows written, %d scanned", streams, written, scanned)
	}
	for _, table := range own.Tables.(*memoryTables).all {
		if table.reads != 0 || table.refs != 0 {
			t.Errorf("the replica has read %d rows of a table, which keeps %d references", table.reads, table.refs)
		}
	}
}

func TestEntriesWithIndexesOfAnotherLogAreNotHandedOver(t *testing.T) {
	counters, entries := checkpointOf(t, 100)
	if restoreAll(t, newIndex(8), counters, entries).CanHandOver() {
		t.Error("a state that commands have changed can be handed over")
	}
}
