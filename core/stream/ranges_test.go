package stream

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"
)

const longName, rangeSize = "v1/long", 4 << 20

// longStream returns a group with one stream, which has a range in each of n objects.
func longStream(n int) (m *Machine, id uint64) {
	m = NewMachine(0)
	m.UseIndex(newIndex(1))
	r, _ := m.Apply(&Command{Op: OpCreate, Name: longName, Expiry: Forever()}, nil)
	s, _ := m.streams.Get(longName)
	for i := range uint64(n) {
		s.tail += rangeSize
		m.lastObject = 1<<ObjectTermShift + i
		s.cold = append(s.cold, coldRange{to: s.tail, object: m.lastObject, offset: i % 2 * rangeSize})
		m.updateObject(m.lastObject, object{ranges: 1, size: 2 * rangeSize})
	}
	s.hot.Reset(s.tail)
	m.local.rebuild(m)
	return m, r.Info.ID
}

// joining returns a compaction's command that joins the first pairs of ranges of a longStream.
func joining(m *Machine, id uint64, pairs int) *Command {
	f := &Flush{Object: m.lastObject + 1}
	for i := range uint64(pairs) {
		f.Ranges = append(f.Ranges, FlushedRange{Name: longName, ID: id, From: 2 * i * rangeSize, To: 2 * (i + 1) * rangeSize})
	}
	return &Command{Op: OpFlush, Flush: f}
}

func TestACompactionCopiesTheListOfRangesOnce(t *testing.T) {
	const ranges = 20_000
	cost := func(pairs int) uint64 {
		m, id := longStream(ranges)
		c := joining(m, id, pairs)
		bytes := allocatedBytes(func() { m.Apply(c, nil) })
		if s, _ := m.streams.Get(longName); len(s.cold) != ranges-pairs {
			t.Fatalf("%d ranges are left after %d joins", len(s.cold), pairs)
		}
		return bytes
	}
	if one, many := cost(1), cost(100); many > 2*one {
		t.Errorf("one join allocates %d bytes, and a hundred allocate %d", one, many)
	}
}

// The ranges of a command may be in any order, overlap, or extend the stream. Each sees the result
// of those before it.
func TestRangesOfOneCommandApplyInOrder(t *testing.T) {
	const ranges = 12
	for seed := range uint64(300) {
		random := rand.New(rand.NewPCG(seed, 0))
		together, id := longStream(ranges)
		apart, _ := longStream(ranges)
		f := &Flush{Object: together.lastObject + 1}
		for i := range uint64(8) {
			from := random.Uint64N(ranges + 1)
			r := FlushedRange{Name: longName, ID: id, From: from * rangeSize, To: (from + 1 + random.Uint64N(2)) * rangeSize, Offset: i}
			if from == ranges {
				r.To = r.From + 1
			}
			f.Ranges = append(f.Ranges, r)
		}
		for _, m := range []*Machine{together, apart} {
			m.Apply(&Command{Op: OpAppend, Name: longName, ContentType: DefaultContentType, Data: []byte("x")}, nil)
		}
		frozen := together.Freeze()
		before := frozen.Flushed(longName).Extents
		// No leader sends overlapping ranges, which the invariants would find counted twice.
		together.applyUnchecked(&Command{Op: OpFlush, Flush: f}, nil)
		for i := range f.Ranges {
			var replaced replacement
			apart.flushRange(f.Object, &f.Ranges[i], &replaced)
			replaced.finish(apart)
		}
		got, _ := together.streams.Get(longName)
		want, _ := apart.streams.Get(longName)
		if !slices.Equal(got.cold, want.cold) || !slices.Equal(together.garbage, apart.garbage) {
			t.Fatalf("seed %d: %v and the garbage %v, want %v and %v", seed, got.cold, together.garbage, want.cold, apart.garbage)
		}
		if !slices.Equal(frozen.Flushed(longName).Extents, before) {
			t.Fatalf("seed %d: a frozen state has changed", seed)
		}
		frozen.Release()
	}
}

func TestAppendsAndReadsCostTheSameWithManyRanges(t *testing.T) {
	cost := func(ranges int) uint64 {
		m, _ := longStream(ranges)
		defer m.Freeze().Release()
		return allocatedBytes(func() {
			r, _ := m.Apply(&Command{Op: OpAppend, Name: longName, ContentType: DefaultContentType, Data: bytes.Repeat([]byte("x"), 100)}, nil)
			if _, err := m.ReadPlan(longName, 1, 0, 1<<20); err != nil || r.Err != nil {
				t.Fatal(err, r.Err)
			}
		})
	}
	if few, many := cost(2000), cost(20_000); many > few+8<<10 {
		t.Errorf("%d bytes with few ranges, and %d with many", few, many)
	}
}

func TestNeedsDecodesALargeEntryOnce(t *testing.T) {
	const ranges = 20_000
	m, id := longStream(ranges)
	spillNow(t, m, SpillOptions{})
	if cached, _ := m.Cached(); cached != 0 {
		t.Fatal("the entry is in memory")
	}
	cost := func(questions uint64) uint64 {
		needs := Needs{Snapshot: m.Freeze()}
		defer needs.Release()
		return allocatedBytes(func() {
			for i := range questions {
				if !needs.From(longName, id, i*rangeSize) || needs.From(longName, id+1, 0) || needs.From("v1/other", id, 0) {
					t.Fatal("wrong answer")
				}
			}
		})
	}
	if one, many := cost(1), cost(64); many > 2*one {
		t.Errorf("one question allocates %d bytes, and 64 allocate %d", one, many)
	}
}
