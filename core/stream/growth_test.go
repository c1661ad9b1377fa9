package stream

import (
	"errors"
	"fmt"
	"runtime"
	"testing"

	"ursula/core/base/feature"
	"ursula/integration/lib/testtier"
)

// These tests compare the size of an entry, and the work of one operation, at two sizes.

func allocatedBytes(do func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	do()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

func TestRepeatedOperationsLeaveNothingInAnEntry(t *testing.T) {
	for name, command := range map[string]func(s *state) Command{
		"snapshot": func(s *state) Command {
			return Command{Op: OpPublish, Snapshot: &Published{At: s.tail, Size: 1}, Data: []byte("1")}
		},
		"fold": func(s *state) Command {
			return Command{Op: OpFold, Fold: &Fold{At: s.tail, Size: 2}, Data: []byte("1\n")}
		},
		"date":       func(*state) Command { return Command{Op: OpDate} },
		"attributes": func(s *state) Command { return Command{Op: OpAttributes, Attributes: fmt.Appendf(nil, "%8d", s.tail)} },
		"trim": func(s *state) Command {
			return Command{Op: OpTrim, Automatic: true, Position: s.tail, Before: new(s.records)}
		},
	} {
		x := newSharedStream(t, feature.Newest, 0)
		var sizes, streams [2]int
		for i, n := range []int{100, 900} {
			for range n {
				x.want(x.append("", 0), nil, false)
				c := command(x.state())
				c.Name, c.ID, c.Now = "v1/a/s", x.state().id, x.now
				r, _ := x.m.Apply(&c, nil)
				x.want(r, nil, false)
			}
			sizes[i], streams[i] = len(x.state().append(nil)), x.m.streams.Len()
		}
		t.Logf("%s: %v bytes", name, sizes)
		// Varints get longer, and a digest buffers up to a block.
		if sizes[1] > sizes[0]+64 || streams[1] != streams[0] {
			t.Errorf("%s: the entry has %v bytes, and the group %v entries", name, sizes, streams)
		}
	}
}

func TestRestoresGrowAnEntryOnlyAfterAppends(t *testing.T) {
	x := newSharedStream(t, feature.Newest, 0)
	x.m.Renew(1<<40, nil, 0)
	size := len(x.state().append(nil))
	for range 100 {
		x.m.Renew(1<<40, nil, 0)
	}
	if got := len(x.state().append(nil)); got != size {
		t.Errorf("%d bytes after 101 restores, and %d after one", got, size)
	}
}

// A Raft snapshot or a checkpoint makes the next append clone the entry.
func TestAnAppendCopiesFewOfManyProducers(t *testing.T) {
	testtier.Large(t)
	var allocated [2]uint64
	for i, limit := range []int{DefaultMaxProducers / 10, DefaultMaxProducers} {
		x := newSharedStream(t, feature.Newest, limit)
		x.want(x.append(temporaryID(0), 0), nil, false)
		s := x.state()
		for j := range limit {
			s.producers.accept(nil, Producer{ID: fmt.Sprint(j)}, s.tail, x.now, nil)
		}
		for j := range x.limits.TemporaryProducers() {
			s.producers.accept(nil, Producer{ID: temporaryID(j)}, s.tail, x.now, nil)
		}
		x.m.local.rebuild(x.m)
		s.producers.order()
		x.now += temporaryRetention
		const rounds = 20
		allocated[i] = allocatedBytes(func() {
			for j := range rounds {
				x.m.Freeze().Release()
				x.want(x.append(temporaryID(-1-j), 0), nil, false)
				x.want(x.transact(temporaryID(-1-j-rounds)), nil, false)
			}
		}) / rounds
		n, size := x.state().producers.len(), len(x.state().append(nil))
		t.Logf("%d producers: %d bytes allocated, entry of %d bytes", n, allocated[i], size)
		if size > 64*n {
			t.Errorf("%d producers take %d bytes", n, size)
		}
	}
	if allocated[1] > 2*allocated[0] {
		t.Errorf("%v bytes allocated", allocated)
	}
}

// newChain returns a machine with one chain of forks. Its streams are in the index, and have no
// bytes of their own. chainName(i) has the depth i.
func newChain(t *testing.T, depth int) (*Machine, *memoryTables) {
	m, index := NewMachine(0), newIndex(1000)
	m.UseIndex(index)
	apply := func(c Command) *Info {
		c.Now = 1
		r, _ := m.Apply(&c, nil)
		if r.Err != nil {
			t.Fatal(r.Err)
		}
		return r.Info
	}
	source := apply(Command{Op: OpCreate, Name: chainName(0), Expiry: Forever()})
	for i := 1; i <= depth; i++ {
		c := Command{Op: OpCreate, Name: chainName(i), Expiry: Forever(), Fork: &Fork{Source: source.Name, Ref: "ref"}}
		if err := c.Diverge(source, 0); err != nil {
			t.Fatal(err)
		}
		apply(c)
		apply(Command{Op: OpRetain, Name: source.Name, ID: source.ID, Ref: "ref"})
		source = apply(Command{Op: OpActivate, Name: c.Name, Ref: "ref"})
	}
	(&sharedStream{T: t, m: m}).spill()
	return m, index.Tables.(*memoryTables)
}

// chainName sorts each fork before its source, so that a scan meets the longest chain first.
func chainName(depth int) Name { return Name(fmt.Sprintf("v1/%04d", MaxForkDepth-depth)) }

func (s *memoryTables) lookups() (n int) {
	for _, table := range s.all {
		n += table.gets
	}
	return n
}

func TestDetachForksWalksAChainOnce(t *testing.T) {
	for _, depth := range []int{MaxForkDepth / 8, MaxForkDepth} {
		m, tables := newChain(t, depth)
		before := tables.lookups()
		if detached := DetachForks([]*Machine{m}, func(Name) int { return 0 }); len(detached) > 0 || m.Err() != nil {
			t.Fatalf("detached %v: %v", detached, m.Err())
		}
		n := tables.lookups() - before
		t.Logf("depth %d: %d lookups", depth, n)
		if n > 12*depth {
			t.Errorf("depth %d: %d lookups", depth, n)
		}
	}
}

func TestDeletingAChainTakesOneReleaseForEachFork(t *testing.T) {
	for _, depth := range []int{MaxForkDepth / 8, MaxForkDepth} {
		m, tables := newChain(t, depth)
		before := tables.lookups()
		for i := range depth + 1 {
			m.Apply(&Command{Op: OpDelete, Name: chainName(i), Now: 1}, nil)
		}
		for range depth {
			id, f, _ := tree(&m.outbox).Min()
			m.Apply(&Command{Op: OpRelease, Name: f.Source, ID: f.SourceID, Ref: f.Ref, Now: 1}, nil)
			m.Apply(&Command{Op: OpSettle, Outbox: id, Now: 1}, nil)
		}
		n := tables.lookups() - before
		t.Logf("depth %d: %d lookups", depth, n)
		if m.Streams() != 0 || n > 6*depth {
			t.Errorf("depth %d: %d streams are left after %d lookups", depth, m.Streams(), n)
		}
	}
}

func TestAForksEntryGrowsByAFewBytesForEachSource(t *testing.T) {
	for _, depth := range []uint64{MaxForkDepth / 8, MaxForkDepth} {
		source := Info{ID: 1 << 40}
		for range depth {
			c := Command{Fork: &Fork{}}
			source.Tail += 1 << 20
			if err := c.Diverge(&source, source.Tail); err != nil {
				t.Fatal(err)
			}
			source.ID, source.Fork, source.History = source.ID+MaxGroups, c.Fork, c.History
		}
		size := len(appendOffsetHistory(nil, source.History))
		t.Logf("depth %d: %d bytes", depth, size)
		if size > 12*int(depth) {
			t.Errorf("depth %d: the offset history has %d bytes", depth, size)
		}
	}
}

func TestAChainWithoutItsRootIsDroppedInOnePass(t *testing.T) {
	for _, depth := range []int{MaxForkDepth / 8, MaxForkDepth} {
		m, tables := newChain(t, depth)
		root, _ := m.streams.Get(chainName(0))
		m.drop(m.mutable(root))
		before := tables.lookups()
		lost := Reconcile([]*Machine{m}, func(Name) int { return 0 }, 0)
		n := tables.lookups() - before
		t.Logf("depth %d: %d lookups", depth, n)
		if len(lost.Forks) != depth || m.Streams() != 0 || m.Err() != nil || n > 12*depth {
			t.Errorf("depth %d: %d forks are lost after %d lookups: %v", depth, len(lost.Forks), n, m.Err())
		}
	}
}

// The source's entry exceeds the cache's budget. The restore deletes half of the forks.
func TestARestoreDecodesALargeSourceAFewTimes(t *testing.T) {
	testtier.Large(t)
	for _, deleted := range []bool{false, true} {
		cost := func(forks int) int {
			sources, id := withRefs(t, feature.Newest, 1)
			s, _ := sources.streams.Get(template)
			s = sources.mutable(s)
			s.writers = new(writers)
			for i := range DefaultMaxProducers {
				s.producers.accept(nil, Producer{ID: fmt.Sprintf("%0100d", i)}, 0, 1, nil)
			}
			if deleted {
				sources.Tombstone(template, id)
			}
			m := NewMachine(1)
			for i := range forks {
				name, f := Name(fmt.Sprintf("v1/chat%05d-1", i)), &Fork{Source: template, SourceID: id, Ref: nthRef(i)}
				m.Apply(&Command{Op: OpCreate, Name: name, Expiry: Forever(), Fork: f}, nil)
				m.Apply(&Command{Op: OpActivate, Name: name, Ref: f.Ref}, nil)
				if i%2 == 0 {
					m.Tombstone(name, MaxIncarnation)
				}
			}
			sources, tables := metered(t, sources)
			groups, before := []*Machine{sources, indexed(t, m, 64)}, tables.bytes
			SeverForks(groups, placeOf, nil)
			detached, lost := DetachForks(groups, placeOf), Reconcile(groups, placeOf, 5)
			spent := tables.bytes - before
			if err := errors.Join(groups[0].Err(), groups[1].Err()); err != nil || len(detached)+len(lost.Forks) > 0 {
				t.Fatalf("detached %q, lost %q: %v", detached, lost.Forks, err)
			}
			if s, _ := sources.streams.Get(template); s.refCount() != forks/2 {
				t.Errorf("%d references, want %d", s.refCount(), forks/2)
			}
			return spent
		}
		few, many := cost(10), cost(100)
		t.Logf("deleted %v: %d and %d bytes", deleted, few, many)
		if many > few*3/2 {
			t.Errorf("deleted %v: %d bytes of the index for 100 forks, and %d for 10", deleted, many, few)
		}
	}
}

// There are more soft-deleted sources than fit into the cache, and the restore deletes every second
// one's fork.
func TestARestoreCountsTheForksOfManyDeletedSources(t *testing.T) {
	const sources = 300
	m := NewMachine(0)
	for i := range sources {
		source, fork := Name(fmt.Sprint("v1/source", i)), Name(fmt.Sprint("v1/fork", i))
		r, _ := m.Apply(&Command{Op: OpCreate, Name: source, Expiry: Forever()}, nil)
		m.Apply(&Command{Op: OpCreate, Name: fork, Expiry: Forever(), Fork: &Fork{Source: source, SourceID: r.Info.ID, Ref: "ref"}}, nil)
		m.Apply(&Command{Op: OpActivate, Name: fork, Ref: "ref"}, nil)
		m.Tombstone(source, MaxIncarnation)
		if i%2 == 0 {
			m.Tombstone(fork, MaxIncarnation)
		}
	}
	m = indexed(t, m, 16)
	lost := Reconcile([]*Machine{m}, func(Name) int { return 0 }, 0)
	if len(lost.Forks) > 0 || m.streams.Len() != sources || m.Err() != nil {
		t.Errorf("%d entries are left, and %q are lost: %v", m.streams.Len(), lost.Forks, m.Err())
	}
}

func TestMetadataBytesBoundTheObjectOfACheckpoint(t *testing.T) {
	m := NewMachine(0)
	m.lastVersion = 1 << 55
	for _, set := range []MetadataSet{{"link/s/a", []byte("1")}, {"sub/s", make([]byte, 1<<20)}, {"sub/s", []byte("2")}, {"link/s/a", nil}} {
		m.Apply(&Command{Op: OpMetadata, Metadata: &MetadataBatch{Sets: []MetadataSet{set}}}, nil)
		size := int64(len(m.Cut(Base{}).Metadata()))
		for _, m := range []*Machine{m, indexed(t, m, 16)} {
			if got := m.MetadataBytes(); got < size || got > size+16 {
				t.Errorf("counted %d bytes of %d", got, size)
			}
		}
	}
}
