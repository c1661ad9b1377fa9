package stream

import (
	"errors"
	"fmt"
	"testing"

	"ursula/core/stream/slot"
	"ursula/integration/lib/testtier"
)

// counted is a group with an index.
type counted struct {
	*Machine
	t *testing.T
}

func newCounted(t *testing.T) counted {
	m := NewMachine(0)
	m.UseIndex(newIndex(1 << 20))
	return counted{m, t}
}

func (g counted) do(c Command) {
	g.t.Helper()
	if r, _ := g.Apply(&c, nil); r.Err != nil {
		g.t.Fatal(r.Err)
	}
}

func (g counted) create(format string, n int) {
	for i := range n {
		g.do(Command{Op: OpCreate, Name: Name(fmt.Sprintf(format, i)), Expiry: Forever()})
	}
}

func (g counted) spill() {
	p := g.BeginSpill(SpillOptions{MaxMergeBytes: 1}) // merges nothing
	if err := p.Write(); !g.EndSpill(p) {
		g.t.Fatal(err)
	}
}

func (g counted) census() (c *Census, batches int) {
	g.t.Helper()
	c = NewCensus(g.Share())
	for done := false; !done; batches++ {
		state := g.Freeze()
		var err error
		done, err = c.Read(state)
		state.Release()
		if err != nil {
			g.t.Fatal(err)
		}
	}
	return c, batches
}

func TestACensusNamesTheKeyOfTheLargestSlot(t *testing.T) {
	testtier.Large(t)
	g := newCounted(t)
	g.do(Command{Op: OpBucket, Bucket: "acme", BucketEpoch: 1, Fence: FenceOpen})
	g.create("acme/a-%d", 100)
	g.create("acme/jobs/%d", censusEntries)
	g.spill()
	g.create("acme/jobs/%d/deep", 100)
	// A stream of another key in the same slot, which comes last.
	for i := 0; ; i++ {
		if name := fmt.Sprint("v1/z", i); slot.Of(name, 1) == slot.Of("acme/jobs", 1) {
			g.do(Command{Op: OpCreate, Name: Name(name), Expiry: Forever()})
			break
		}
	}
	g.do(Command{Op: OpCreate, Name: "v1/long", Data: []byte("12345"), Expiry: Forever()})
	g.do(Command{Op: OpDelete, Name: "acme/jobs/7"})

	c, batches := g.census()
	if want := (Portion{int64(g.Streams()), censusEntries, "acme/jobs"}); c.Streams() != want || batches != 2 {
		t.Errorf("streams: %+v in %d batches, want %+v in 2", c.Streams(), batches, want)
	}
	if want := (Portion{5, 5, "v1/long"}); c.Bytes() != want {
		t.Errorf("bytes: %+v, want %+v", c.Bytes(), want)
	}
	if p := c.EntryBytes(); p.Key != "acme/jobs" || p.Slot < p.Total*9/10 || p.Total > g.MaxEntryBytes() {
		t.Errorf("entries: %+v, and at most %d bytes", p, g.MaxEntryBytes())
	}
}

func TestACensusCountsEachEntryOnce(t *testing.T) {
	g := newCounted(t)
	g.create("v1/%d", 200)
	g.spill()
	before, _ := g.census()
	for i := range 200 {
		g.do(Command{Op: OpAppend, Name: Name(fmt.Sprint("v1/", i)), Close: true})
	}
	g.spill()
	whole, _ := g.census()
	size, bound := whole.EntryBytes().Total, g.MaxEntryBytes()
	if size > before.EntryBytes().Total*11/10 || bound < size*18/10 || bound > 3*size {
		t.Errorf("two tables have %d bytes of entries, and at most %d; the first had %+v", size, bound, before.EntryBytes())
	}

	g.do(Command{Op: OpSplit, Group: 1})
	parent, _ := g.census()
	child, _ := counted{g.Child().live.Load(), t}.census()
	if p, c := parent.EntryBytes().Total, child.EntryBytes().Total; p+c != size || min(p, c) < size/3 {
		t.Errorf("a split divides %d bytes into %d and %d", size, p, c)
	}
	if parent.Streams().Total != int64(g.Streams()) {
		t.Errorf("the parent has %d streams, not %+v", g.Streams(), parent.Streams())
	}
}

func TestACensusCountsOnlyTheEntriesOfHiddenStreams(t *testing.T) {
	g := newCounted(t)
	g.create("v1/%d", 3)
	before, _ := g.census()
	s, _ := g.streams.Get("v1/1")
	g.mutable(s).expiredAt = 1
	internal := s.clone(g.generation)
	internal.name, internal.expiredAt = s.name.Fold(), 0
	g.streams.insert(internal)
	if c, _ := g.census(); c.Streams().Total != 2 || c.EntryBytes().Total < before.EntryBytes().Total*4/3 {
		t.Errorf("%+v with %+v; three streams had %+v", c.Streams(), c.EntryBytes(), before.EntryBytes())
	}
}

func TestACensusOfADamagedIndexFails(t *testing.T) {
	g := newCounted(t)
	g.create("v1/%d", 3)
	g.spill()
	g.streams.disk.stack[0].Table.(*memoryTable).damaged = true
	state := g.Freeze()
	defer state.Release()
	if _, err := NewCensus(g.Share()).Read(state); !errors.Is(err, ErrIndex) {
		t.Error(err)
	}
}
