package stream

import (
	"bytes"
	"fmt"
	"testing"

	"pgregory.net/rapid"
)

// cut takes a cut, moves what is in memory to the cold store, and checks that the entries so
// far give the group's state back.
func (x *experiment) cut(t *rapid.T) {
	switch rapid.IntRange(0, 5).Draw(t, "base") {
	case 0:
		x.base = Base{}
	case 1:
		x.base.Committed = false
	}
	c := x.machine.Cut(x.base)
	x.base = c.Next()
	if c.Full {
		x.entries = map[Name][]byte{}
	}
	f := &Flush{Object: x.number()}
	var data []byte
	err := c.Each(func(s Changed) bool {
		if c.Empty() {
			t.Fatalf("%s is in an empty cut", s.Name)
		}
		if s.Gone {
			delete(x.entries, s.Name)
			return true
		}
		var places []Extent
		for u := s.Unflushed(0, 25); u.To > u.From; u = s.Unflushed(u.To, 25) {
			r := FlushedRange{Name: u.Name, ID: u.ID, From: u.From, To: u.To, Offset: uint64(len(data))}
			f.Ranges = append(f.Ranges, r)
			places = append(places, Extent{To: r.To, Object: f.Object, Offset: r.Offset})
			data = append(data, bytes.Join(u.Parts, nil)...)
		}
		x.entries[s.Name] = s.Entry(nil, places)
		return true
	})
	agree(t, err, nil)
	if f.Size = int64(len(data)); f.Size > 0 {
		x.cold[x.machine.key(f.Object)] = data
		x.apply(t, &Command{Op: OpFlush, Flush: f})
	}
	x.checkRebuilt(t, c)
}

func (x *experiment) checkRebuilt(t *rapid.T, c *Cut) {
	r, err := NewRebuild(newIndex(1), c.State(), c.Metadata())
	agree(t, err, nil)
	for _, entry := range x.entries {
		agree(t, r.Add(entry), nil)
	}
	m := r.Machine(func(object uint64) int64 { return int64(len(x.cold[x.machine.key(object)])) })
	// These come from the machine, not from the checkpoint.
	m.garbage, m.time, m.lastObject = x.machine.garbage, x.machine.time, x.machine.lastObject
	m.child, m.shared, m.outbox = x.machine.child, x.machine.shared, copyTree(&x.machine.outbox)
	for _, l := range m.shared {
		for _, id := range l.objects {
			if !m.Refers(id) {
				tree(&m.objects).Set(id, object{size: int64(len(x.cold[x.machine.key(id)]))})
			}
		}
	}
	if got, want := write(t, m.Freeze()), write(t, x.machine.Freeze()); !bytes.Equal(got, want) {
		t.Fatalf("the manifest gives\n%q\nand the state is\n%q", got, want)
	}
}

// compact copies some flushed ranges of a stream, next to each other, into one.
func (x *experiment) compact(t *rapid.T) {
	name := drawName(t, "name")
	s, ok := x.machine.streams.Get(name)
	if dst, copied := x.machine.streams.Get(name.forkCopy()); copied && rapid.Bool().Draw(t, "copy") {
		s = dst
	}
	if !ok || len(s.cold) == 0 {
		return
	}
	first := rapid.IntRange(0, len(s.cold)-1).Draw(t, "first")
	last := rapid.IntRange(first, len(s.cold)-1).Draw(t, "last")
	from, to := s.begin().Position, s.cold[last].to
	if first > 0 {
		from = s.cold[first-1].to
	}
	want := len(s.cold) - (last - first)
	object := x.number()
	data := x.model.streams[name].data[from:to]
	x.cold[x.machine.key(object)] = data
	x.apply(t, &Command{Op: OpFlush, Flush: &Flush{
		Object: object, Size: int64(len(data)), Ranges: []FlushedRange{{Name: s.name, ID: s.id, From: from, To: to}},
	}})
	if s, _ = x.machine.streams.Get(s.name); len(s.cold) != want {
		t.Fatalf("[%d, %d) is one range now, and there are %d, not %d", from, to, len(s.cold), want)
	}
}

// A replacement that cuts through a range, or is of another incarnation, changes nothing.
func TestReplacementsThatDoNotFit(t *testing.T) {
	m := NewMachine(0)
	flush := func(object, from, to, id uint64) {
		m.Apply(&Command{Op: OpFlush, Flush: &Flush{Object: object, Ranges: []FlushedRange{{Name: "v1/s", ID: id, From: from, To: to}}}}, nil)
	}
	r, _ := m.Apply(&Command{Op: OpCreate, Name: "v1/s", Data: make([]byte, 30), Expiry: Forever()}, nil)
	id := r.Info.ID
	flush(1, 0, 10, id)
	flush(2, 10, 20, id)
	for object, r := range [][3]uint64{{0, 15, id}, {5, 20, id}, {0, 30, id}, {0, 20, id + 1}, {10, 10, id}, {20, 10, id}} {
		flush(uint64(object)+3, r[0], r[1], r[2])
		if s, _ := m.streams.Get("v1/s"); len(s.cold) != 2 || s.cold[0].object != 1 || s.cold[1].object != 2 {
			t.Errorf("%v: the ranges are %+v", r, s.cold)
		}
	}
	if got := m.Garbage(); len(got) != 6 {
		t.Errorf("garbage is %v", got)
	}
}

// Without an index, tombstones stay in memory. A cut that needs those that were dropped is full.
func TestTombstonesAreBounded(t *testing.T) {
	m := NewMachine(0)
	m.Apply(&Command{Op: OpCreate, Name: "v1/kept", Expiry: Forever()}, nil)
	base := m.Cut(Base{}).Next()
	for i := range maxTombstones + 10 {
		name := Name(fmt.Sprint("v1/", i))
		m.Apply(&Command{Op: OpCreate, Name: name, Expiry: Forever()}, nil)
		m.Apply(&Command{Op: OpDelete, Name: name}, nil)
	}
	if n, _ := m.Cached(); n > maxTombstones {
		t.Errorf("%d entries are in memory", n)
	}
	c := m.Cut(base)
	if !c.Full {
		t.Error("the next cut is not a full one")
	}
	if c := m.Cut(c.Next()); c.Full || !c.Empty() {
		t.Errorf("the cut after it is %+v", c)
	}
}
