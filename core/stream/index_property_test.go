package stream

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"sync"
	"testing"

	"pgregory.net/rapid"
)

// memoryTables implements Tables. The id of a table is its index.
type memoryTables struct {
	mu  sync.Mutex // guards all
	all []*memoryTable
}

func newIndex(batch int) *Index { return &Index{Tables: new(memoryTables), Batch: batch} }

func (s *memoryTables) Write(rows int, fill func(func(key, value []byte) error) error) (Table, error) {
	s.mu.Lock()
	t := &memoryTable{id: uint64(len(s.all)), refs: 1}
	s.all = append(s.all, t)
	s.mu.Unlock()
	err := fill(func(key, value []byte) error {
		if n := len(t.rows); n > 0 && bytes.Compare(t.rows[n-1].key, key) >= 0 {
			return fmt.Errorf("key %q after %q", key, t.rows[n-1].key)
		}
		t.rows = append(t.rows, row{bytes.Clone(key), bytes.Clone(value)})
		return nil
	})
	if err != nil {
		t.Release()
	}
	return t, err
}

func (s *memoryTables) Open(id uint64, _ int64) Table {
	s.all[id].Retain()
	return s.all[id]
}

type memoryTable struct {
	// mu guards the counters against the groups of a restore, which read each other's tables.
	mu      sync.Mutex
	id      uint64
	rows    []row
	damaged bool // the next read notices
	err     error
	reads   int // rows
	gets    int
	refs    int
}

var errDamage = errors.New("damage")

func (t *memoryTable) ID() uint64  { return t.id }
func (t *memoryTable) Size() int64 { return int64(len(t.rows)) }
func (t *memoryTable) Err() error  { return t.err }

func (t *memoryTable) ValueBytes() (n int64) {
	for _, r := range t.rows {
		n += int64(len(r.value))
	}
	return n
}

func (t *memoryTable) Retain()  { t.use(1) }
func (t *memoryTable) Release() { t.use(-1) }

func (t *memoryTable) use(refs int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.refs == 0 {
		panic("the table was released")
	}
	t.refs += refs
}

func (t *memoryTable) Fail(err error) error {
	t.err = err
	return err
}

func (t *memoryTable) from(key []byte) []row {
	if t.use(0); t.damaged {
		t.err = errDamage
		return nil
	}
	i, _ := slices.BinarySearchFunc(t.rows, key, func(r row, key []byte) int { return bytes.Compare(r.key, key) })
	return t.rows[i:]
}

func (t *memoryTable) Get(key []byte) ([]byte, bool, error) {
	t.mu.Lock()
	t.reads++
	t.gets++
	t.mu.Unlock()
	if rows := t.from(key); len(rows) > 0 && bytes.Equal(rows[0].key, key) {
		return rows[0].value, true, nil
	}
	return nil, false, t.err
}

func (t *memoryTable) Scan(from, to []byte) Cursor { return &memoryCursor{t, t.from(from), to} }

type memoryCursor struct {
	table *memoryTable
	rows  []row
	to    []byte
}

func (c *memoryCursor) Next() (key, value []byte, ok bool) {
	if len(c.rows) == 0 || c.to != nil && bytes.Compare(c.rows[0].key, c.to) >= 0 {
		return nil, nil, false
	}
	r := c.rows[0]
	c.rows = c.rows[1:]
	c.table.mu.Lock()
	defer c.table.mu.Unlock()
	c.table.reads++
	return r.key, r.value, true
}

func (c *memoryCursor) Close() error { return c.table.err }

// spill ends the spill in progress, or begins one. So commands, cuts and splits come in between.
func (x *experiment) spill(t *rapid.T) {
	if x.spilling == nil {
		o := x.spillOptions(t)
		o.KeepAbove = rapid.SampledFrom([]int{0, 1, 400}).Draw(t, "keep above")
		release := rapid.Bool().Draw(t, "release")
		x.machine.EachLarge(func(e *LargeEntry, used bool) { x.machine.Keep(e, used || !release) })
		switch {
		case x.merging != nil && rapid.IntRange(0, 3).Draw(t, "leave") > 0:
			o.Leave = x.merging.Newest()
		case x.machine.HasTables() && rapid.IntRange(0, 3).Draw(t, "leave") == 0:
			o.Leave = x.machine.NewestTable()
		}
		x.spilling = x.machine.BeginSpill(o)
		agree(t, x.spilling.Write(), nil)
		if rapid.Bool().Draw(t, "later") {
			return
		}
	}
	x.machine.EndSpill(x.spilling)
	x.spilling = nil
}

func (x *experiment) spillOptions(t *rapid.T) SpillOptions {
	return SpillOptions{
		Published: rapid.SampledFrom([]uint64{x.base.Index, 1 << 60}).Draw(t, "published"), Rewrite: rapid.IntRange(0, 3).Draw(t, "rewrite") == 0,
	}
}

// merge ends the merge in progress, or begins one. Even a spill that ignores it must do no harm.
func (x *experiment) merge(t *rapid.T) {
	if x.merging != nil {
		x.machine.EndMerge(x.merging)
		x.merging = nil
	} else if x.merging = x.machine.BeginMerge(x.spillOptions(t)); x.merging != nil {
		agree(t, x.merging.Write(t.Context()), nil)
	}
}

// restart replaces the machine by what a snapshot of it gives.
func (x *experiment) restart(t *rapid.T) {
	var b bytes.Buffer
	frozen, index := x.machine.Freeze(), x.machine.streams.index
	if !bytes.Equal(items(frozen.writeStreams), decodeThenWrite(frozen)) {
		t.Fatal("the copied rows differ from their decoded entries")
	}
	if rapid.Bool().Draw(t, "local") {
		agree(t, frozen.WriteLocal(&b), nil)
	} else {
		b.Write(write(t, frozen))
	}
	m, err := index.ReadSnapshot(&b)
	agree(t, err, nil)
	m.At(x.machine.logIndex)
	m.Own(x.machine.share)
	frozen.Release()
	x.machine.Release()
	x.machine = m
}

func (m *Machine) countOverheads() (all overheads) {
	m.streams.Scan(func(_ Name, s *state) bool {
		all.countStream(s, 1)
		return true
	})
	tree(&m.metadata).Scan(func(key string, e metadataEntry) bool {
		all.countEntry(key, e.value, 1)
		return true
	})
	return all
}

// checkTotals counts anew what spares the machine a scan of its index.
func checkTotals(t *rapid.T, m *Machine) {
	counted := m.streams.countExcess()
	m.EachLarge(func(e *LargeEntry, _ bool) {
		if s, _ := m.streams.cached(e.Name()); s != e.state || s.generation != 0 {
			t.Fatalf("the large entry of %s is not the cached one", e.Name())
		}
		if e.kept {
			counted.Idle, counted.Kept = counted.Idle-e.Excess(), counted.Kept+e.Excess()
		}
	})
	if outbox := m.countOutbox(); outbox != m.local.outbox {
		t.Fatalf("the outbox takes %d bytes, counted %d", m.local.outbox, outbox)
	}
	if counted != m.Excess() {
		t.Fatalf("the excess is %+v, counted %+v", m.Excess(), counted)
	}
	if p := m.streams.prepared; p != nil && p.ready {
		want := newMovingTotals(p.parent, p.child, p.share)
		m.streams.Scan(func(name Name, s *state) bool {
			if s.generation == 0 && p.share.HasKey(name.Affinity()) {
				want.countIdle(s, 1)
			}
			return true
		})
		if !reflect.DeepEqual(p.movingTotals, want) {
			t.Fatalf("the prepared split has %+v, counted %+v", p.movingTotals, want)
		}
	}
	count, sum := 0, uint64(0)
	live, keyed := map[uint64]object{}, map[Name]bool{}
	m.streams.Scan(func(name Name, s *state) bool {
		if count++; s.generation == 0 {
			sum += s.checksum()
		}
		if s.isRetained() {
			keyed[name] = true
		}
		for i, r := range s.cold {
			o := live[r.object]
			o.count(name, s.rangeBytes(i), 1)
			live[r.object] = o
			if known, _ := tree(&m.objects).Get(r.object); max(s.changed, s.flushStamp) < known.since {
				t.Fatalf("%s is older than its object %+v", name, known)
			}
		}
		return true
	})
	if count != m.streams.count || sum != m.streams.sum {
		t.Fatalf("%d streams with sum %x, counted %d and %x", count, sum, m.streams.count, m.streams.sum)
	}
	tree(&m.objects).Scan(func(id uint64, o object) bool {
		if o.bytes != live[id].bytes || o.names != live[id].names {
			t.Fatalf("object %d has %+v, counted %+v", id, live[id], o)
		}
		return true
	})
	found := map[Name]bool{}
	m.streams.eachRetained(func(s *state) bool {
		found[s.name] = true
		return true
	})
	if !maps.Equal(found, keyed) {
		t.Fatalf("the secondary keys give %v, want %v", found, keyed)
	}
}

// idleGroup returns a machine whose n streams are in the index, and a checkpoint of it. Stream i
// expires at 1000*(i+1).
func idleGroup(t *testing.T, n int) (*Machine, *Cut) {
	m := NewMachine(0)
	m.UseIndex(newIndex(n))
	for i := range n {
		m.Apply(&Command{Op: OpCreate, Name: numberedName(i), Attributes: []byte(`{"secret":1}`), Expiry: Expiry{TTL: -1, ExpiresAt: int64(1000 * (i + 1))}}, nil)
	}
	spillNow(t, m, SpillOptions{})
	if cached, _ := m.Cached(); cached != 0 {
		t.Fatalf("%d entries are in memory", cached)
	}
	return m, m.Cut(Base{})
}

func numberedName(i int) Name { return Name(fmt.Sprintf("v1/%05d", i)) }

func spillNow(t *testing.T, m *Machine, o SpillOptions) {
	t.Helper()
	p := m.BeginSpill(o)
	if err := p.Write(); err != nil || !m.EndSpill(p) {
		t.Fatalf("spill: %v", err)
	}
}

func oldestTable(m *Machine) *memoryTable {
	stack := m.streams.disk.stack
	return stack[len(stack)-1].Table.(*memoryTable)
}

func TestWorkFollowsTheActiveStreams(t *testing.T) {
	m, checkpoint := idleGroup(t, 2000)
	table := oldestTable(m)
	m.Apply(&Command{Op: OpAppend, Name: numberedName(7), Close: true}, nil)
	m.Apply(&Command{Op: OpDelete, Name: numberedName(8)}, nil)
	spillNow(t, m, SpillOptions{Published: checkpoint.Next().Index})

	var local bytes.Buffer
	if err := m.Freeze().WriteLocal(&local); err != nil || local.Len() > 200 {
		t.Fatalf("a local snapshot of %d bytes: %v", local.Len(), err)
	}
	m, err := m.streams.index.ReadSnapshot(&local)
	if err != nil || m.Streams() != 1999 {
		t.Fatalf("%d streams after a restart: %v", m.Streams(), err)
	}
	var changes []string
	err = m.Cut(Base{Index: checkpoint.Next().Index}).Each(func(c Changed) bool {
		changes = append(changes, fmt.Sprint(c.Name, " ", c.Gone))
		return true
	})
	if want := []string{"v1/00007 false", "v1/00008 true"}; err != nil || !slices.Equal(changes, want) {
		t.Errorf("a new leader's cut has %v, want %v: %v", changes, want, err)
	}
	fetch := m.FetchDue(2500, 0, 100)
	if err := fetch.Read(); err != nil || !m.Admit(fetch) {
		t.Fatal(err)
	}
	if due, next := m.Due(2500, 0, 100); !slices.Equal(due, []Name{"v1/00000", "v1/00001"}) || next != 3000 {
		t.Errorf("due are %v, and the next at %d", due, next)
	}
	if table.reads > 20 {
		t.Errorf("all that read %d rows of the large table", table.reads)
	}
}

func TestARewriteKeepsNothingOfRemovedStreams(t *testing.T) {
	m, _ := idleGroup(t, 2)
	m.Apply(&Command{Op: OpDelete, Name: numberedName(0)}, nil)
	m.Apply(&Command{Op: OpDelete, Name: numberedName(1)}, nil)
	m.Apply(&Command{Op: OpCreate, Name: numberedName(1), Data: []byte("unflushed"), Expiry: Forever()}, nil)
	spillNow(t, m, SpillOptions{Published: m.logIndex, Rewrite: true})
	if m.HasTables() {
		t.Errorf("the index has %q", oldestTable(m).rows)
	}
	if info, err := m.Stat(numberedName(1), 0); err != nil || info.Tail != 9 {
		t.Errorf("the new stream is %+v: %v", info, err)
	}
}

func TestADamagedIndexIsNeverTakenForEmpty(t *testing.T) {
	m, _ := idleGroup(t, 3)
	oldestTable(m).damaged = true
	if _, err := m.Stat(numberedName(0), 0); !errors.Is(err, ErrIndex) {
		t.Errorf("Stat: %v", err)
	}
	if _, err := m.Freeze().WriteTo(new(bytes.Buffer)); !errors.Is(err, ErrIndex) {
		t.Errorf("WriteTo: %v", err)
	}
	if err := m.Cut(Base{}).Each(func(Changed) bool { return true }); !errors.Is(err, ErrIndex) {
		t.Errorf("Cut.Each: %v", err)
	}
	flush := &Flush{Object: 1, Ranges: []FlushedRange{{Name: numberedName(0), ID: MaxGroups, To: 1}}}
	for _, c := range []*Command{{Op: OpFlush, Flush: flush}, {Op: OpCreate, Name: numberedName(0), Expiry: Forever()}} {
		if r, _ := m.Apply(c, nil); !errors.Is(r.Err, ErrIndex) || len(m.Garbage()) > 0 || m.Streams() != 3 {
			t.Errorf("operation %d: %v, garbage %v, %d streams", c.Op, r.Err, m.Garbage(), m.Streams())
		}
	}
}

func TestRestock(t *testing.T) {
	entriesOf := func(c *Cut) (entries [][]byte) {
		if err := c.Each(func(s Changed) bool { entries = append(entries, s.Entry(nil, nil)); return true }); err != nil {
			t.Fatal(err)
		}
		return entries
	}
	rebuildIndex := func(m *Machine, entries [][]byte) (*RebuiltIndex, error) {
		return m.Freeze().RebuildIndex(func(add func([]byte) error) (err error) {
			for _, e := range entries {
				err = errors.Join(err, add(e))
			}
			return err
		})
	}
	m, checkpoint := idleGroup(t, 100)
	entries := entriesOf(checkpoint)
	m.Apply(&Command{Op: OpDelete, Name: numberedName(1)}, nil)
	m.Apply(&Command{Op: OpAttributes, Name: numberedName(2)}, nil)
	spillNow(t, m, SpillOptions{})
	m.Apply(&Command{Op: OpDelete, Name: numberedName(3)}, nil)
	m.Apply(&Command{Op: OpAppend, Name: numberedName(4), ContentType: DefaultContentType, Data: []byte("x")}, nil)
	var want, got bytes.Buffer
	_, _ = m.Freeze().WriteTo(&want)
	_ = oldestTable(m).Fail(errDamage)

	if _, err := rebuildIndex(m, entries[:99]); !errors.Is(err, ErrOtherEntries) {
		t.Fatalf("from a checkpoint that lacks a stream: %v", err)
	}
	r, err := rebuildIndex(m, entries)
	if err != nil || !m.UseRebuiltIndex(r) {
		t.Fatal(err)
	}
	if _, err := m.Freeze().WriteTo(&got); err != nil || !bytes.Equal(got.Bytes(), want.Bytes()) {
		t.Errorf("the state differs after the repair: %v", err)
	}
}

func TestRestockFindsDamageInNewerTables(t *testing.T) {
	m, _ := idleGroup(t, 100)
	m.Apply(&Command{Op: OpAttributes, Name: numberedName(2)}, nil)
	spillNow(t, m, SpillOptions{})
	var entries [][]byte
	_ = m.Cut(Base{}).Each(func(s Changed) bool { entries = append(entries, s.Entry(nil, nil)); return true })
	var want, got bytes.Buffer
	_, _ = m.Freeze().WriteTo(&want)
	stack := m.streams.disk.stack
	if len(stack) != 2 {
		t.Fatalf("%d tables", len(stack))
	}
	stack[0].Table.(*memoryTable).damaged = true
	_ = oldestTable(m).Fail(errDamage)

	r, err := m.Freeze().RebuildIndex(func(add func([]byte) error) (err error) {
		for _, e := range entries {
			err = errors.Join(err, add(e))
		}
		return err
	})
	if err != nil || !m.UseRebuiltIndex(r) {
		t.Fatal(err)
	}
	if _, err := m.Freeze().WriteTo(&got); err != nil || !bytes.Equal(got.Bytes(), want.Bytes()) {
		t.Errorf("the state differs after the repair: %v", err)
	}
}

func TestCompactionFindsRestockedStreams(t *testing.T) {
	m := NewMachine(0)
	m.UseIndex(newIndex(1))
	r, _ := m.Apply(&Command{Op: OpCreate, Name: "v1/s", Data: []byte("x"), Expiry: Forever()}, nil)
	m.Apply(&Command{Op: OpFlush, Flush: &Flush{Object: 1, Ranges: []FlushedRange{{Name: "v1/s", ID: r.Info.ID, To: 1}}}}, nil)
	var entry []byte
	_ = m.Cut(Base{}).Each(func(s Changed) bool { entry = s.Entry(nil, nil); return true })
	spillNow(t, m, SpillOptions{})
	_ = oldestTable(m).Fail(errDamage)
	restocked, err := m.Freeze().RebuildIndex(func(add func([]byte) error) error { return add(entry) })
	if err != nil || !m.UseRebuiltIndex(restocked) {
		t.Fatal(err)
	}
	found := 0
	if m.Freeze().EachFlushedTo(map[uint64]bool{1: true}, func(*Flushed) bool { found++; return true }); found != 1 {
		t.Errorf("%d streams have bytes in the object", found)
	}
}

func TestDeletingABucketFindsDamageBeforeItBegins(t *testing.T) {
	m := NewMachine(0)
	m.UseIndex(newIndex(1))
	m.Apply(&Command{Op: OpBucket, Bucket: "docs", Fence: FenceOpen, BucketEpoch: 1}, nil)
	m.Apply(&Command{Op: OpCreate, Name: "docs/a", Expiry: Forever()}, nil)
	spillNow(t, m, SpillOptions{})
	oldestTable(m).damaged = true
	entry := m.FetchEntry(AppendToBatch(BeginBatch(nil), &Command{Op: OpBucket, Bucket: "docs", Fence: FenceClosed, BucketEpoch: 2}))
	defer entry.Release()
	if err := m.FetchBuckets(entry).Read(); !errors.Is(err, ErrIndex) || m.streams.broken != nil {
		t.Errorf("%v; broken: %v", err, m.streams.broken)
	}
}

func TestASplitFindsDamageBeforeItBegins(t *testing.T) {
	m, _ := idleGroup(t, 3)
	oldestTable(m).damaged = true
	child, all, unprepared := m.FetchEntry(AppendToBatch(BeginBatch(nil), &Command{Op: OpSplit, Group: 1})).UnpreparedSplit()
	if !unprepared {
		t.Fatal("the split counts as prepared")
	}
	p := m.BeginPreparation(child, all)
	p.Scan(t.Context(), func() {})
	if err := m.EndPreparation(p); !errors.Is(err, ErrIndex) {
		t.Errorf("EndPreparation: %v", err)
	}
}
