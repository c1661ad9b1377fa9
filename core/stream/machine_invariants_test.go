package stream

import (
	"bytes"
	"errors"
	"maps"
	"slices"

	"pgregory.net/rapid"
)

// The cold store, snapshots and the checks of the property test.

func (x *experiment) flush(t *rapid.T) {
	f := &Flush{Object: x.number()}
	var data []byte
	for _, c := range x.machine.FlushCandidates(rapid.Int64Range(1, 120).Draw(t, "limit")) {
		f.Ranges = append(f.Ranges, FlushedRange{Name: c.Name, ID: c.ID, From: c.From, To: c.To, Offset: uint64(len(data))})
		data = append(data, bytes.Join(c.Parts, nil)...)
	}
	f.Size = int64(len(data))
	x.cold[x.machine.key(f.Object)] = data
	x.flushes = append(x.flushes, &Command{Op: OpFlush, Flush: f})
	x.apply(t, x.flushes[len(x.flushes)-1])
}

// number returns the next number for an object of the group.
func (x *experiment) number() uint64 {
	x.objects++
	return x.objects
}

// objectKey is where an object lies.
type objectKey struct {
	group  uint32
	number uint64
}

func (m *Machine) key(object uint64) objectKey {
	owner, number := ObjectOwner(m.Group(), object)
	return objectKey{owner, number}
}

// flushLate applies a flush that was applied before, as a log may.
func (x *experiment) flushLate(t *rapid.T) {
	if len(x.flushes) > 0 {
		x.apply(t, rapid.SampledFrom(x.flushes).Draw(t, "flush"))
	}
}

// sweep deletes garbage for good: a plan that still needs it fails.
func (x *experiment) sweep(t *rapid.T) {
	all := x.machine.Garbage()
	all = slices.DeleteFunc(all, func(id uint64) bool { return x.machine.key(id).group != x.machine.Group() })
	garbage := all[:rapid.IntRange(0, len(all)).Draw(t, "swept")]
	for _, id := range garbage {
		delete(x.cold, x.machine.key(id))
	}
	x.apply(t, &Command{Op: OpSweep, Objects: garbage})
	if left := x.machine.Garbage(); slices.ContainsFunc(left, func(id uint64) bool { return slices.Contains(garbage, id) }) {
		t.Fatalf("of %d, %d were swept, and %d are left", all, garbage, left)
	}
}

// snapshot checks that the machines are equal to the byte, that the snapshot
// before this one has not changed by what came after it, and goes on with a
// restored twin.
func (x *experiment) snapshot(t *rapid.T) {
	if x.frozen != nil && !bytes.Equal(x.written, write(t, x.frozen)) {
		t.Fatal("a frozen snapshot changed")
	}
	x.frozen = x.machine.Freeze()
	x.written = write(t, x.frozen)
	if !bytes.Equal(x.written, write(t, x.twin.Freeze())) {
		t.Fatal("equal logs gave different snapshots")
	}
	restored, err := ReadSnapshot(bytes.NewReader(x.written))
	if err != nil {
		t.Fatal(err)
	}
	x.twin = restored
}

func write(t *rapid.T, s *Snapshot) []byte {
	var b bytes.Buffer
	n, err := s.WriteTo(&b)
	if err != nil || n != int64(b.Len()) {
		t.Fatalf("snapshot: wrote %d of %d: %v", n, b.Len(), err)
	}
	return b.Bytes()
}

// compare runs after every step.
func (x *experiment) compare(t *rapid.T) {
	for _, side := range []side{machines, twins} {
		for _, p := range x.groups {
			m := side(p)
			x.checkVisible(t, m)
			checkAccounts(t, m)
			checkQueues(t, m)
			x.checkObjects(t, m)
		}
		x.checkContent(t, side)
	}
}

// side picks one of the machines of each group.
type side func(*replicas) *Machine

func machines(p *replicas) *Machine { return p.machine }

func twins(p *replicas) *Machine { return p.twin }

func (x *experiment) checkVisible(t *rapid.T, m *Machine) {
	var got, want []Name
	for next, more := Name(""), true; more; more = next != "" { // a few at a time
		var some []Info
		some, next = m.List("", next, x.now, 2)
		for _, i := range some {
			got = append(got, i.Name)
		}
	}
	for _, name := range x.model.names() {
		s, err := x.model.find(name, x.now)
		info, statErr := m.Stat(name, x.now)
		if errors.Is(statErr, ErrMoved) {
			continue
		}
		agree(t, statErr, err)
		if err != nil {
			continue
		}
		want = append(want, name)
		if want := CountRecords(s.data[:s.first]); info.Counted && info.FirstRecord != want {
			t.Fatalf("%s retains records from %d on, want %d", name, info.FirstRecord, want)
		}
		if info.First != uint64(s.first) || (info.Snapshot == nil) != (s.snapshot == nil) || info.Snapshot != nil && !info.Snapshot.same(s.snapshot) {
			t.Fatalf("%s retains [%d, ...) and has %+v, want %d and %+v", name, info.First, info.Snapshot, s.first, s.snapshot)
		}
		if _, err := m.ReadPlan(name, x.now, 0, 1); s.first > 0 && !errors.Is(err, ErrTrimmed) {
			t.Fatalf("%s can be read from its beginning, and retains [%d, ...): %v", name, s.first, err)
		}
		if info.ID != s.id || info.Tail != uint64(len(s.data)) || info.Closed != s.closed || info.Attributes != s.attributes {
			t.Fatalf("%s is %+v, want id %d, tail %d, closed %v", name, info, s.id, len(s.data), s.closed)
		}
		x.checkHistory(t, &info, s)
		for i, owner := range s.owners {
			if o := (Offset{uint64(i) + 1, owner}); info.At(o.Position) != o || info.Check(o) != nil {
				t.Fatalf("%s: the offset at %d is %d, want %d", name, o.Position, info.At(o.Position), o)
			}
		}
	}
	if !slices.Equal(got, want) {
		t.Fatalf("visible %v, want %v", got, want)
	}
}

// checkContent reads a piece of every stream, whatever its public condition.
func (x *experiment) checkContent(t *rapid.T, side side) {
	for _, name := range x.model.names() {
		s, m := x.model.streams[name], side(x.groupOf(t, &Command{Name: name}))
		from := rapid.IntRange(s.start, len(s.data)).Draw(t, "from")
		to := rapid.IntRange(from, len(s.data)).Draw(t, "to")
		x.checkSeek(t, side, name, s)
		p, err := m.InheritedPlan(name, s.id, uint64(from), uint64(to))
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if got := x.read(t, side, m, p); !bytes.Equal(got, s.data[from:to]) {
			t.Fatalf("%s [%d,%d) is %q, want %q", name, from, to, got, s.data[from:to])
		}
		p, err = m.ColdPlan(name, s.id, uint64(from), uint64(to))
		if got := x.read(t, side, m, p); err != nil || !bytes.Equal(got, s.data[from:p.To]) {
			t.Fatalf("cold objects have %q of %s [%d,%d), want %q, %v", got, name, from, p.To, s.data[from:p.To], err)
		}
		x.checkSnapshot(t, side, m, s)
	}
}

func (x *experiment) checkSnapshot(t *rapid.T, side side, m *Machine, s *modelStream) {
	if s.snapshot == nil {
		return
	}
	info, _ := m.streams.Get(s.name)
	kept := info.readExtra().snapshot
	p, err := m.InheritedPlan(s.name.Snapshot(), kept.ID, 0, kept.Size)
	if got := x.read(t, side, m, p); err != nil || !bytes.Equal(got, s.content) {
		t.Fatalf("the snapshot of %s is %q, want %q, %v", s.name, got, s.content, err)
	}
}

// read follows a plan, and checks that it has no gaps.
func (x *experiment) read(t *rapid.T, side side, m *Machine, p Plan) (data []byte) {
	at := p.From
	for _, s := range p.Spans {
		if s.From != at || s.To <= s.From {
			t.Fatalf("span [%d,%d) does not follow %d", s.From, s.To, at)
		}
		at = s.To
		switch {
		case s.Inherited != nil:
			source := side(x.groupOf(t, &Command{Name: s.Inherited.Source}))
			q, err := source.InheritedPlan(s.Inherited.Source, s.Inherited.SourceID, s.From, s.To)
			agree(t, err, nil)
			data = append(data, x.read(t, side, source, q)...)
		case s.Cold != nil:
			data = append(data, x.cold[m.key(s.Cold.Object)][s.Cold.Offset:][:s.To-s.From]...)
		default:
			data = append(data, bytes.Join(s.Hot, nil)...)
		}
	}
	if at != p.To {
		t.Fatalf("plan ends at %d, not at %d", at, p.To)
	}
	return data
}

func checkAccounts(t *rapid.T, m *Machine) {
	var memory, unflushed, stored int64
	m.streams.Scan(func(name Name, s *state) bool {
		if name.Bucket() == DefaultBucket {
			stored += s.stored()
		}
		memory += int64(s.hot.Size())
		unflushed += s.unflushed()
		if s.name != name || !s.valid() || s.hot.End() != s.tail || s.hot.Start() > s.flushed() {
			t.Fatalf("%s is unsound: %+v", name, s)
		}
		return true
	})
	if memory != m.Memory() || unflushed != m.Unflushed() {
		t.Fatalf("memory %d unflushed %d, accounts say %d and %d", memory, unflushed, m.Memory(), m.Unflushed())
	}
	if got := m.BucketUsage(DefaultBucket, 0).Bytes; got != stored {
		t.Fatalf("the built-in bucket has %d bytes, and its account says %d", stored, got)
	}
	checkTotals(t, m)
	checkCharges(t, m)
	if want := m.countOverheads(); !maps.Equal(m.local.overheads, want) {
		t.Fatalf("overheads are %+v, want %+v", m.local.overheads, want)
	}
}

// checkQueues counts the living entries of every queue, and the dead.
func checkQueues(t *rapid.T, m *Machine) {
	dirty, cached, watched := map[Name]int{}, map[Name]int{}, map[Name]int{}
	l := &m.local
	live(t, &l.dirty, m.isDirty, func(d dirtyStream) { dirty[d.name]++ })
	live(t, &l.cached, m.isCached, func(c cachedRange) { cached[c.name]++ })
	live(t, &l.deadlines.lazyQueue, func(d deadline) bool { return m.deadlineStream(d) != nil },
		func(d deadline) { watched[d.name]++ })
	m.streams.eachCached(func(s *state) {
		name := s.name
		_, expires := s.deadline()
		if dirty[name] != one(s.unflushed() > 0) || cached[name] != s.cachedRanges() ||
			watched[name] != one(expires && !s.deleted) {
			t.Fatalf("%s: dirty %d, cached %d, watched %d: %+v", name, dirty[name], cached[name], watched[name], s)
		}
	})
}

func live[T any](t *rapid.T, q *lazyQueue[T], alive func(T) bool, fn func(T)) {
	dead := 0
	for _, e := range q.entries {
		if alive(e) {
			fn(e)
		} else {
			dead++
		}
	}
	if dead != q.dead {
		t.Fatalf("%d dead entries, counted %d: %+v", dead, q.dead, q.entries)
	}
	if n := len(q.entries); n > 2*(n-dead)+sweepFrom {
		t.Fatalf("%d entries, %d of them dead", n, dead)
	}
}

func one(b bool) int {
	if b {
		return 1
	}
	return 0
}

// checkObjects counts references anew. What is referred to is in the store, and
// is no garbage.
func (x *experiment) checkObjects(t *rapid.T, m *Machine) {
	ranges := map[uint64]int{}
	m.streams.Scan(func(_ Name, s *state) bool {
		for _, r := range s.cold {
			ranges[r.object]++
		}
		return true
	})
	shared := map[uint64]int{}
	for _, l := range m.shared {
		for _, id := range l.objects {
			shared[id]++
		}
	}
	known := map[uint64]int{}
	tree(&m.objects).Scan(func(id uint64, o object) bool {
		known[id] = int(o.ranges + o.sharers)
		if int(o.ranges) != ranges[id] || int(o.sharers) != shared[id] || known[id] == 0 {
			t.Fatalf("object %d has %d ranges and is lent %d times, the state says %+v", id, ranges[id], shared[id], o)
		}
		return true
	})
	for _, id := range m.Garbage() {
		if known[id] > 0 || !m.KnowsObject(id) {
			t.Fatalf("object %d is garbage and has %d ranges", id, known[id])
		}
	}
	for id := range ranges {
		if x.cold[m.key(id)] == nil || known[id] == 0 {
			t.Fatalf("object %d is referred to and was deleted", id)
		}
	}
}
