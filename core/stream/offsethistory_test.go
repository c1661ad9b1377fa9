package stream

import (
	"bytes"
	"errors"
	"fmt"
	"testing"
)

// made creates a stream and returns what is known of it.
func made(t *testing.T, m *Machine, name Name, size int) Info {
	t.Helper()
	r, _ := m.Apply(&Command{Op: OpCreate, Name: name, Data: make([]byte, size), Expiry: Forever()}, nil)
	if r.Err != nil || r.Next != r.Info.At(uint64(size)) {
		t.Fatalf("created %s: %+v", name, r)
	}
	return *r.Info
}

// A name that is made again, also after a snapshot, has a greater incarnation, and
// no group shares one with another.
func TestIncarnationsAreUniqueAndRise(t *testing.T) {
	seen := map[uint64]bool{}
	for group := range uint32(3) {
		m, last := NewMachine(group), uint64(0)
		for range 3 {
			id := made(t, m, "v1/a", 1).ID
			if id <= last || seen[id] {
				t.Errorf("group %d: incarnation %d after %d", group, id, last)
			}
			last, seen[id] = id, true
			m.Apply(&Command{Op: OpDelete, Name: "v1/a"}, nil)
			var err error
			if m, err = ReadSnapshot(bytes.NewReader(snapshotOf(t, m))); err != nil {
				t.Fatal(err)
			}
		}
	}
}

func TestIncarnationsEnd(t *testing.T) {
	m := NewMachine(MaxGroups - 1)
	m.lastStream += (MaxIncarnation/MaxGroups - 2) * MaxGroups
	if id := made(t, m, "v1/a", 0).ID; id > MaxIncarnation {
		t.Errorf("incarnation %d", id)
	}
	r, _ := m.Apply(&Command{Op: OpCreate, Name: "v1/b", Expiry: Forever()}, nil)
	if !errors.Is(r.Err, ErrIncarnations) {
		t.Errorf("one too many: %+v", r)
	}
}

func TestOffsetsOfAnotherStreamAreForeign(t *testing.T) {
	m := NewMachine(0)
	old := made(t, m, "v1/a", 9)
	m.Apply(&Command{Op: OpDelete, Name: "v1/a"}, nil)
	now := made(t, m, "v1/a", 9)
	for position := range uint64(10) {
		foreign := position > 0
		if err := now.Check(old.At(position)); errors.Is(err, ErrForeignOffset) != foreign {
			t.Errorf("old offset at %d: %v", position, err)
		}
		if err := now.Check(now.At(position)); err != nil {
			t.Errorf("own offset at %d: %v", position, err)
		}
		if err := now.Check(Offset{Position: position}); errors.Is(err, ErrForeignOffset) != foreign {
			t.Errorf("offset at %d of no stream: %v", position, err)
		}
	}
}

// Some clients add 1 to the number behind the underscore of a token, to read what
// comes after it.
func TestATokenThatWasCountedUpIsTheSame(t *testing.T) {
	o := Offset{Position: 42, Incarnation: MaxIncarnation}
	for n := range 10 {
		if got, err := ParseOffset(fmt.Sprintf("%016d_%016d", o.Position, o.Incarnation*10+uint64(n))); err != nil || got != o {
			t.Errorf("counted up by %d: %+v, %v", n, got, err)
		}
	}
}

func TestForksHaveALimitedDepth(t *testing.T) {
	source := Info{ID: 1, Tail: 1}
	for depth := uint64(1); depth <= MaxForkDepth; depth++ {
		c := Command{Fork: &Fork{}}
		if err := c.Diverge(&source, depth); err != nil || c.Fork.Depth != depth {
			t.Fatalf("depth %d: %+v, %v", depth, c.Fork, err)
		}
		source = Info{ID: depth + 1, Tail: depth + 1, Fork: c.Fork, History: c.History}
	}
	if err := (&Command{Fork: &Fork{}}).Diverge(&source, 1); !errors.Is(err, ErrForkDepth) {
		t.Errorf("one too many: %v", err)
	}
}

// Two lives of a group that keeps nothing give out no incarnation twice.
func TestIncarnationsOfLivesDiffer(t *testing.T) {
	const began = 1_797_000_000_000
	first, second := NewMachine(7), NewMachine(7)
	first.SkipIncarnations(began)
	second.SkipIncarnations(began + 60_000)
	a, _ := first.Apply(&Command{Op: OpCreate, Name: "v1/s", Expiry: Expiry{TTL: -1}}, nil)
	b, _ := second.Apply(&Command{Op: OpCreate, Name: "v1/s", Expiry: Expiry{TTL: -1}}, nil)
	if a.Err != nil || b.Err != nil || a.Info.ID >= b.Info.ID || a.Info.ID%MaxGroups != 7 || b.Info.ID > MaxIncarnation {
		t.Errorf("%+v, %+v", a, b)
	}
}

func TestResume(t *testing.T) {
	s := &state{id: 1, tail: 10, media: &media{}}
	s.renew(10, 2)
	s.tail = 20
	s.renew(15, 3) // the last five bytes may not have been committed
	info := s.info()
	for lost, want := range map[Offset]Offset{
		{12, 1}: {10, 1}, // lost by the first restore
		{20, 2}: {15, 2}, // lost by the second restore
		{12, 9}: {0, 1},  // issued by an unknown history
		{5, 2}:  {0, 1},  // never issued
	} {
		if got := info.Resume(lost); info.Check(lost) == nil || got != want || info.Check(got) != nil {
			t.Errorf("%s resumes at %s, want %s", lost, got, want)
		}
	}
	if info.First = 12; info.Resume(Offset{12, 1}) != (Offset{12, 2}) {
		t.Errorf("resumes at %s, which is trimmed", info.Resume(Offset{12, 1}))
	}
}
