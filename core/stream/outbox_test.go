package stream

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
)

// withOutbox returns a group that has deleted forks of a source with a long name.
func withOutbox(t *testing.T, forks int) *Machine {
	m := NewMachine(0)
	for i := range forks {
		f := &Fork{Source: Name("v1/" + strings.Repeat("x", 1000)), SourceID: 1, Ref: fmt.Sprint(i)}
		for _, c := range []Command{{Op: OpCreate, Expiry: Forever(), Fork: f}, {Op: OpActivate, Ref: f.Ref}, {Op: OpDelete}} {
			c.Name = "v1/fork"
			if r, _ := m.Apply(&c, nil); r.Err != nil {
				t.Fatal(r.Err)
			}
		}
	}
	return m
}

func TestTheStateOfACutDoesNotGrowWithTheOutbox(t *testing.T) {
	for _, forks := range []int{1, 1000} {
		cut := withOutbox(t, forks).Cut(Base{})
		if size := len(cut.State()); size > 100 {
			t.Errorf("%d releases: the state has %d bytes", forks, size)
		}
		cut.Release()
	}
}

func TestARestoreDiscardsTheReleasesInAnEarlierRoot(t *testing.T) {
	s := withOutbox(t, 3).Freeze()
	defer s.Release()
	r, err := NewRebuild(nil, append(items(s.writeCounters), items(s.writeReleases)...), nil)
	if err != nil {
		t.Fatal(err)
	}
	m := r.Machine(func(uint64) int64 { return 0 })
	Reconcile([]*Machine{m}, func(Name) int { return 0 }, 1)
	if m.HasReleases() || m.ListMemory() != 0 {
		t.Errorf("releases %v, memory %d", m.Releases(), m.ListMemory())
	}
}

func TestTheOutboxCountsAsMemoryUntilItIsSettled(t *testing.T) {
	const forks = 100
	m := withOutbox(t, forks)
	if e := m.ListMemory(); e < forks*1100 || e > forks*1400 {
		t.Errorf("%d releases take %d", forks, e)
	}
	var stored bytes.Buffer
	if _, err := m.Freeze().WriteTo(&stored); err != nil {
		t.Fatal(err)
	}
	read, err := ReadSnapshot(&stored)
	if err != nil || read.ListMemory() != m.ListMemory() {
		t.Fatalf("from a snapshot: %d instead of %d, %v", read.ListMemory(), m.ListMemory(), err)
	}
	for after := uint64(0); m.HasReleases(); {
		batch := m.ReleasesAfter(after, 10)
		if len(batch) != 10 {
			t.Fatalf("%d releases after %d", len(batch), after)
		}
		for _, r := range append(batch, batch...) {
			m.Apply(&Command{Op: OpSettle, Outbox: r.Number}, nil)
			after = r.Number
		}
	}
	if e := m.ListMemory(); e != 0 {
		t.Errorf("an empty outbox takes %d", e)
	}
}
