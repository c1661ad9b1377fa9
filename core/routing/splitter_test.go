package routing

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/stream"
)

// lone is a Host and a Record with one group that it leads.
type lone struct {
	value             []byte
	parent            Parent
	stored, published bool
	opened            bool
	prepared, others  bool // this replica has counted its streams; other voters are still counting
}

func (l *lone) Next(ctx context.Context, _ uint64) ([]byte, uint64, error) { return nil, 0, ctx.Err() }

func (l *lone) Update(_ context.Context, change func([]byte) ([]byte, error)) error {
	next, err := change(l.value)
	if next != nil {
		l.value = next
	}
	return err
}

func (l *lone) SplitState(uint32) (Parent, bool)         { return l.parent, true }
func (l *lone) StoredByAll(context.Context, uint32) bool { return l.stored }

func (l *lone) OthersPreparing(context.Context, uint32) bool { return l.others }

func (l *lone) PrepareSplit(context.Context, uint32, uint32, bool) error {
	l.prepared = true
	return nil
}

func (l *lone) BeginSplit(_ context.Context, _, child uint32, _ bool) error {
	l.parent.Child, l.parent.Children = &stream.Child{Group: child}, append(l.parent.Children, child)
	return nil
}

func (l *lone) OpenChild(context.Context, uint32, *stream.Child) error {
	l.opened = true
	return nil
}

func (l *lone) EndSplit(context.Context, uint32, uint32) error {
	l.parent.Child = nil
	return nil
}

// files is a Directory in memory.
type files map[string][]byte

func (f files) Load(name string) ([]byte, error) { return f[name], nil }

func (f files) Save(name string, content []byte) error {
	f[name] = content
	return nil
}

func TestASplitWaitsForTheDisksAndThenForTheObjectStore(t *testing.T) {
	host, dir := &lone{parent: Parent{Leads: true}}, files{}
	table, err := OpenTable(dir, 1)
	if err != nil {
		t.Fatal(err)
	}
	s := NewSplitter(SplitterOptions{
		Table:     table,
		Record:    host,
		Host:      host,
		Logger:    slog.New(slog.DiscardHandler),
		Published: func(context.Context, uint32) bool { return host.published },
		Rerouted:  func(uint32) {},
	})
	for range 2 {
		if child, err := s.Split(t.Context(), 0, false); child != 1 || err != nil {
			t.Fatalf("planned child %d: %v", child, err)
		}
	}
	if _, err := s.Split(t.Context(), 7, false); !errors.Is(err, ErrFull) {
		t.Errorf("split of a group that does not exist: %v", err)
	}
	steps := func() (done bool, err error) {
		for range 3 {
			done, err = s.step(t.Context(), 0, new(wait))
		}
		return done, err
	}
	if done, err := steps(); done || err != nil || !host.opened || table.HasSplit(0, 1) {
		t.Fatalf("before the child is on disk: done %v, opened %v, recorded %v, %v", done, host.opened, table.HasSplit(0, 1), err)
	}
	host.stored = true
	if _, err := steps(); !errors.Is(err, errUnpublished) || !table.HasSplit(0, 1) || host.parent.Child == nil {
		t.Fatalf("before the child is in the object store: recorded %v, %+v, %v", table.HasSplit(0, 1), host.parent, err)
	}
	host.published = true
	if done, err := steps(); !done || err != nil {
		t.Fatalf("at the end: done %v, %v", done, err)
	}
	if slots, into := s.Slots(); len(slots) != 2 || slots[0] != slots[1] || !slices.Equal(into, []uint32{0, 0}) {
		t.Errorf("slots %v, planned %v", slots, into)
	}
	if again, err := OpenTable(dir, 1); err != nil || !again.HasSplit(0, 1) {
		t.Errorf("the directory does not have the split: %v", err)
	}
}

func TestASplitWaitsForTheVotersThatPrepare(t *testing.T) {
	for name, c := range map[string]struct {
		leads, others bool
		streams       int
		after         time.Duration
		splits        bool
	}{
		"a follower only prepares":      {false, false, 0, 0, false},
		"all are prepared":              {true, false, 0, 0, true},
		"another voter is still at it":  {true, true, 0, othersWait - time.Second, false},
		"another voter takes very long": {true, true, 0, othersWait, true},
		"a large group gets more time":  {true, true, 10_000_000, 20 * time.Minute, false},
		"but not for ever":              {true, true, 10_000_000, 21 * time.Minute, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			host := &lone{parent: Parent{Leads: c.leads, Streams: c.streams}, others: c.others}
			table, err := OpenTable(nil, 1)
			if err != nil {
				t.Fatal(err)
			}
			s := NewSplitter(SplitterOptions{Table: table, Record: host, Host: host, Rerouted: func(uint32) {}})
			_, planned := s.Split(t.Context(), 0, false)
			var waiting wait
			_, first := s.step(t.Context(), 0, &waiting)
			time.Sleep(c.after)
			_, second := s.step(t.Context(), 0, &waiting)
			if err, split := errors.Join(planned, first, second), host.parent.Child != nil; err != nil || !host.prepared || split != c.splits {
				t.Errorf("%s: prepared is %t and split %t, want true and %t: %v", name, host.prepared, split, c.splits, err)
			}
		})
	}
}

// several is a Host whose groups have the state that a test gives them.
type several struct {
	lone
	parents sync.Map    // group number to Parent
	opens   chan uint32 // gets each child that is opened
}

func (h *several) SplitState(group uint32) (Parent, bool) {
	p, _ := h.parents.Load(group)
	parent, ok := p.(Parent)
	return parent, ok
}

func (h *several) PrepareSplit(context.Context, uint32, uint32, bool) error { return nil }

func (h *several) OpenChild(_ context.Context, parent uint32, child *stream.Child) error {
	if parent != 0 {
		h.opens <- child.Group
	}
	return nil
}

// The streams of a child are unavailable from the split until its voters have opened it. An earlier
// split, which waits for an object store that does not answer, must not delay that.
func TestAChildOpensWhileAnotherSplitWaitsForTheObjectStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		host := &several{stored: true, opens: make(chan uint32, 8)}
		table, err := OpenTable(nil, 2)
		if err != nil {
			t.Fatal(err)
		}
		s := NewSplitter(SplitterOptions{
			Table:    table,
			Record:   host,
			Host:     host,
			Logger:   slog.New(slog.DiscardHandler),
			Rerouted: func(uint32) {},
			Published: func(ctx context.Context, _ uint32) bool {
				<-ctx.Done()
				return false
			},
		})
		go s.Run(t.Context())
		for parent := range uint32(2) {
			child, err := s.Split(t.Context(), parent, false)
			if err != nil {
				t.Fatal(err)
			}
			host.parents.Store(parent, Parent{Child: &stream.Child{Group: child}, Children: []uint32{child}, Leads: parent == 0})
			s.Wake(parent)
			synctest.Wait()
		}
		if !table.HasSplit(0, 2) {
			t.Fatal("the first split does not wait for the object store")
		}
		if len(host.opens) == 0 {
			t.Error("the child of the second split is not opened")
		}
	})
}
