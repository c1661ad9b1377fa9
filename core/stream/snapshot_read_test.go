package stream

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"ursula/integration/lib/testtier"
)

// readThenCount is the reference for the reader of portable snapshots. It decodes all items into
// memory, in any order, and then counts.
func readThenCount(r io.Reader) (*Machine, error) {
	if _, err := readHeader(r); err != nil {
		return nil, err
	}
	in := restorer{m: NewMachine(0)}
	for {
		kind, body, err := readItem(r)
		if err != nil {
			return nil, err
		}
		d := Decoder{buf: body}
		in.item(kind, &d)
		if err := d.end(); err != nil {
			return nil, err
		}
		if kind == itemEnd || kind == itemChild {
			break
		}
	}
	m := in.m
	m.countShared()
	m.local.rebuild(m)
	if m.child == nil {
		return m, nil
	}
	child, err := readThenCount(r)
	if err != nil {
		return nil, err
	}
	if child.child != nil {
		return nil, ErrCodec
	}
	m.child.state = child.Freeze()
	return m, nil
}

// decodeThenWrite is the reference for the writer: the items of the streams, each encoded anew.
func decodeThenWrite(s *Snapshot) []byte {
	return items(func(e *itemWriter) {
		s.streams.Scan(func(_ Name, st *state) bool {
			e.item(itemStream, st.append)
			st.eachHot(func(encode func([]byte) []byte) bool { return e.item(itemHot, encode) })
			return true
		})
	})
}

// splitItems divides a valid snapshot into headers and items.
func splitItems(snapshot []byte) (parts [][]byte) {
	for r, header := bytes.NewReader(snapshot), true; r.Len() > 0; {
		start := len(snapshot) - r.Len()
		if header {
			_, _ = readHeader(r)
			header = false
		} else {
			kind, _, _ := readItem(r)
			header = kind == itemChild
		}
		parts = append(parts, snapshot[start:len(snapshot)-r.Len()])
	}
	return parts
}

// streamsAreInOrder reports whether the streams of a decodable snapshot come last, and by name.
func streamsAreInOrder(r io.Reader) bool {
	_, _ = readHeader(r)
	var names []string
	for {
		switch kind, body, _ := readItem(r); {
		case kind == itemEnd:
			return true
		case kind == itemChild:
			return streamsAreInOrder(r)
		case kind == itemStream:
			name := string((&Decoder{buf: body}).Bytes())
			if len(names) > 0 && name <= names[len(names)-1] {
				return false
			}
			names = append(names, name)
		case kind != itemHot && len(names) > 0:
			return false
		}
	}
}

// derived is what a reader must compute, because a portable snapshot does not have it.
func derived(m *Machine) []any {
	l := &m.local
	all := []any{
		m.Usage(), m.now, l.internal, l.metadata, l.metadataBytes, l.outbox, l.overheads, m.Excess().Pinned,
		tree(&m.pending).Keys(), tree(&m.objects).Values(), m.FlushCandidates(1 << 30),
	}
	for _, bucket := range tree(&m.accounts).Keys() {
		all = append(all, bucket, m.BucketUsage(bucket, m.now))
	}
	return all
}

// checkIndex checks that the index has the keys and the checksum of the streams that are not in
// memory.
func checkIndex(t *testing.T, m *Machine) {
	var keys, want []string
	var sum uint64
	m.streams.Scan(func(_ Name, s *state) bool {
		if s.generation == 0 {
			sum += s.checksum()
			for _, key := range append(s.secondaryKeys(), entryKey(s.name)) {
				want = append(want, string(key))
			}
		}
		return true
	})
	slices.Sort(want)
	err := m.streams.disk.merge(m.streams.disk.all(), nil, nil, func(key, _ []byte, _ *layer) bool {
		keys = append(keys, string(key))
		return true
	})
	if err != nil || !slices.Equal(keys, want) || m.streams.sum != sum {
		t.Fatalf("the index has %q with the checksum %x, want %q with %x: %v", keys, m.streams.sum, want, sum, err)
	}
}

func checkReleased(t *testing.T, x *Index) {
	t.Helper()
	for _, table := range x.Tables.(*memoryTables).all {
		if table.refs != 0 {
			t.Fatalf("table %d keeps %d references", table.id, table.refs)
		}
	}
}

// compareReaders reads any input with the reference and with the reader. The reader must refuse
// what the reference refuses, and streams that are out of order. Otherwise it must give the same
// state.
func compareReaders(t *testing.T, in []byte) (accepted bool) {
	if IsLocal(in[:min(len(in), HeaderBytes)]) || bytes.Contains(in, append([]byte(snapshotMagic), localVersion)) {
		return false
	}
	want, refusal := readThenCount(bytes.NewReader(in))
	if refusal == nil && !streamsAreInOrder(bytes.NewReader(in)) {
		refusal = ErrCodec
	}
	for _, x := range []*Index{nil, newIndex(0), newIndex(3), newIndex(1000)} {
		got, err := x.ReadSnapshot(bytes.NewReader(in))
		if (err == nil) != (refusal == nil) {
			t.Fatalf("%x: got %v, want %v", in, err, refusal)
		}
		if err != nil {
			if !errors.Is(err, ErrCodec) && !errors.Is(err, errors.Unwrap(refusal)) && !errors.Is(err, refusal) {
				t.Fatalf("%x: got %v, want %v", in, err, refusal)
			}
			if x != nil {
				checkReleased(t, x)
			}
			continue
		}
		if !bytes.Equal(snapshotOf(t, got), snapshotOf(t, want)) {
			t.Fatalf("%x: the states differ", in)
		}
		if !reflect.DeepEqual(derived(got), derived(want)) {
			t.Fatalf("%x: got %+v, want %+v", in, derived(got), derived(want))
		}
		checkIndex(t, got)
	}
	return refusal == nil
}

// manyStreams returns a snapshot of n idle streams. Some have a TTL, and some are forks.
func manyStreams(t *testing.T, n int) []byte {
	counters, entries := checkpointOf(t, n)
	m, err := rebuildAll(nil, counters, entries)
	if err != nil {
		t.Fatal(err)
	}
	return snapshotOf(t, m)
}

func portableSamples(t testing.TB) [][]byte {
	return [][]byte{sampleSnapshot(t), splitSnapshot(t), upgradedSnapshot(t), publishSnapshot(t)}
}

func TestTheReaderAgreesWithItsReferenceOnDamagedInput(t *testing.T) {
	testtier.Slow(t)
	random := rand.New(rand.NewPCG(1, 2))
	accepted, refused := 0, 0
	for _, whole := range append(portableSamples(t), manyStreams(t, 12)) {
		if !compareReaders(t, whole) {
			t.Fatal("an intact snapshot was refused")
		}
		for _, in := range damagedCopies(whole, random) {
			if compareReaders(t, in) {
				accepted++
			} else {
				refused++
			}
		}
	}
	t.Logf("%d inputs were accepted, and %d refused", accepted, refused)
	if accepted < 1000 || refused < 1000 {
		t.Error("too few of one kind")
	}
}

// damagedCopies cuts a snapshot short and changes a byte at each place, and drops, repeats and
// moves each item.
func damagedCopies(whole []byte, random *rand.Rand) (all [][]byte) {
	for i := range whole {
		changed := bytes.Clone(whole)
		changed[i] ^= 1 << random.IntN(8)
		all = append(all, whole[:i], changed)
	}
	parts := splitItems(whole)
	for i, part := range parts {
		without := slices.Delete(slices.Clone(parts), i, i+1)
		all = append(all,
			slices.Concat(without...),
			slices.Concat(slices.Insert(slices.Clone(parts), i, part)...),
			slices.Concat(slices.Insert(slices.Clone(without), random.IntN(len(parts)), part)...),
			slices.Concat(slices.Insert(slices.Clone(parts), len(parts)-1, part)...))
	}
	return all
}

func FuzzReadSnapshotIntoIndex(f *testing.F) {
	for _, sample := range portableSamples(f) {
		f.Add(sample)
	}
	f.Fuzz(func(t *testing.T, in []byte) { compareReaders(t, in) })
}

// A row with a longer encoding of a number would not have the checksum of its decoded entry.
func TestTheIndexGetsCanonicalRows(t *testing.T) {
	whole := manyStreams(t, 12)
	parts := splitItems(whole)
	last := len(parts) - 2
	entry := parts[last][5:]
	parts[last] = items(func(e *itemWriter) {
		e.item(itemStream, func(b []byte) []byte { return append(append(b, entry[0]|0x80, 0), entry[1:]...) })
	})
	m, err := newIndex(3).ReadSnapshot(bytes.NewReader(slices.Concat(parts...)))
	if err != nil || !bytes.Equal(snapshotOf(t, m), whole) {
		t.Fatalf("the state differs: %v", err)
	}
	checkIndex(t, m)
}

func TestInstallingWritesEachEntryOnce(t *testing.T) {
	const streams, batch = 4000, 8
	x, reports := newIndex(batch), 0
	x.Progress = func(uint32, int) { reports++ }
	x.Fits = func(_, state int64) error {
		if state > (batch+1)*EntryBytes {
			return fmt.Errorf("%d bytes of entries are in memory", state)
		}
		return nil
	}
	m, err := x.ReadSnapshot(bytes.NewReader(manyStreams(t, streams)))
	if err != nil {
		t.Fatal(err)
	}
	entries := oldestTable(m)
	if len(entries.rows) != streams || entries.reads != 0 || reports != streams/batch {
		t.Errorf("%d entries written, %d read, and %d reports", len(entries.rows), entries.reads, reports)
	}
	keys := 0
	for _, table := range x.Tables.(*memoryTables).all {
		if table != entries {
			keys += len(table.rows)
		}
	}
	if keys > streams/2 {
		t.Errorf("%d secondary keys written", keys)
	}
	m.Release()
	checkReleased(t, x)
}

func TestSendingDecodesNoRow(t *testing.T) {
	const streams = 4000
	whole := manyStreams(t, streams)
	m, err := newIndex(8).ReadSnapshot(bytes.NewReader(whole))
	if err != nil {
		t.Fatal(err)
	}
	frozen := m.Freeze()
	allocations := testing.AllocsPerRun(1, func() { _, err = frozen.WriteTo(io.Discard) })
	// AllocsPerRun calls the function twice. Decoding an entry allocates.
	if read := oldestTable(m).reads; err != nil || read != 2*streams || allocations > streams/100 {
		t.Errorf("%d rows read, with %v allocations: %v", read, allocations, err)
	}
	if !bytes.Equal(snapshotOf(t, m), whole) {
		t.Error("the state differs")
	}
}

func TestAnInvalidRowIsNotSent(t *testing.T) {
	for name, damage := range map[string]func(*memoryTable){
		"an unreadable table": func(table *memoryTable) { table.damaged = true },
		"a row cut short":     func(table *memoryTable) { table.rows[5].value = table.rows[5].value[:20] },
		"a row too long":      func(table *memoryTable) { table.rows[5].value = append(table.rows[5].value, 0) },
		"a broken stamp":      func(table *memoryTable) { table.rows[5].value = bytes.Repeat([]byte{0xff}, 20) },
		"rows exchanged": func(table *memoryTable) {
			table.rows[5].value, table.rows[6].value = table.rows[6].value, table.rows[5].value
		},
		"unflushed bytes": func(table *memoryTable) {
			table.rows[5].value = (&state{name: nameOf(table.rows[5].key), media: &media{}, tail: 1}).appendRow(nil)
		},
	} {
		m, err := newIndex(3).ReadSnapshot(bytes.NewReader(manyStreams(t, 12)))
		if err != nil {
			t.Fatal(err)
		}
		damage(oldestTable(m))
		var sent bytes.Buffer
		if _, err := m.Freeze().WriteTo(&sent); !errors.Is(err, ErrIndex) || !errors.Is(m.Err(), ErrIndex) {
			t.Errorf("%s: got %v, and the machine reports %v", name, err, m.Err())
		}
		if _, err := ReadSnapshot(&sent); err == nil {
			t.Errorf("%s: a whole snapshot was sent", name)
		}
	}
}
