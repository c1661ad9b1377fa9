package stream

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"testing"
)

// A stream that goes to another group while a response reads it is held there, too: the response
// gets all of it, although the stream is deleted.
func TestAHeldStreamMoves(t *testing.T) {
	m := NewMachine(0)
	r, _ := m.Apply(&Command{Op: OpCreate, Name: "v1/g", Data: []byte("before"), Expiry: Forever()}, nil)
	id := r.Info.ID
	m.Pin(id)
	m.Apply(&Command{Op: OpSplit, Group: 1}, nil)
	if _, err := m.InheritedPlan("v1/g", id, 0, 6); !errors.Is(err, ErrMoved) {
		t.Errorf("the old group answers with %v", err)
	}
	if m.Unpin(id); m.Memory() != 0 {
		t.Errorf("the old group has %d bytes of memory", m.Memory())
	}
	other, err := m.Child().Machine()
	if err != nil {
		t.Fatal(err)
	}
	other.Apply(&Command{Op: OpDelete, Name: "v1/g"}, nil)
	if p, err := other.InheritedPlan("v1/g", id, 0, 6); err != nil || string(bytes.Join(p.Spans[0].Hot, nil)) != "before" {
		t.Errorf("the response gets %+v, %v", p, err)
	}
	if held := other.Pinned(); !slices.Equal(held, []uint64{id}) {
		t.Errorf("the new group holds %v", held)
	}
	if other.Unpin(id); other.Memory() != 0 {
		t.Errorf("the new group has %d bytes of memory", other.Memory())
	}
}

// Names that share an affinity key stay together in all splits.
func TestAffinityDecidesTheSlot(t *testing.T) {
	for name, want := range map[Name]string{
		"v1/a": "v1/a", "v1/a/b": "v1/a/b", "bucket/stream": "bucket/stream",
		"bucket/agent/one": "bucket/agent", "bucket/agent/two/three": "bucket/agent/two/three",
	} {
		if got := name.Affinity(); got != want {
			t.Errorf("the affinity of %s is %q, not %q", name, got, want)
		}
	}
}

// A stream that is always written keeps its place in the queue for flushes, while others have got
// new places without number.
func TestAQueueWithFewTicketsIsDivided(t *testing.T) {
	m := NewMachine(0)
	for i := range 20 {
		m.local.lastTicket += 1 << 58
		m.Apply(&Command{Op: OpCreate, Name: Name(fmt.Sprint("v1/", i)), Data: []byte("x"), Expiry: Forever()}, nil)
	}
	if r, _ := m.Apply(&Command{Op: OpSplit, Group: 1}, nil); r.Err != nil {
		t.Fatal(r.Err)
	}
	other, err := m.Child().Machine()
	if err != nil {
		t.Fatal(err)
	}
	kept, moved := len(m.FlushCandidates(100)), len(other.FlushCandidates(100))
	if kept != m.Streams() || moved != other.Streams() || kept*moved == 0 || kept+moved != 20 {
		t.Errorf("%d and %d streams are to be flushed", kept, moved)
	}
}
