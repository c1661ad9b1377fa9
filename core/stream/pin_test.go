package stream

import (
	"errors"
	"testing"
)

// A stream that is deleted while somebody reads it can be read to its end, by nobody else,
// and not after that.
func TestADeletedStreamIsReadToItsEnd(t *testing.T) {
	m := NewMachine(0)
	created, _ := m.Apply(&Command{Op: OpCreate, Name: "v1/s", Data: []byte("whole"), Expiry: Expiry{TTL: -1}}, nil)
	id := created.Info.ID
	m.Pin(id)
	m.Pin(id)
	m.Unpin(id)
	memory := m.Memory()
	if r, _ := m.Apply(&Command{Op: OpDelete, Name: "v1/s"}, nil); r.Err != nil || m.Memory() != memory {
		t.Fatalf("%v, %d bytes of memory, want %d", r.Err, m.Memory(), memory)
	}
	if _, err := m.Stat("v1/s", 0); !errors.Is(err, ErrNotFound) {
		t.Errorf("after the deletion: %v", err)
	}
	plan, err := m.InheritedPlan("v1/s", id, 1, 5)
	if err != nil || len(plan.Spans) != 1 || string(plan.Spans[0].Hot[0]) != "hole" {
		t.Errorf("the rest is %+v, %v", plan, err)
	}
	m.Unpin(id)
	if _, err := m.InheritedPlan("v1/s", id, 1, 5); !errors.Is(err, ErrNotFound) || len(m.local.pins) > 0 || m.Memory() != 0 {
		t.Errorf("after the answer: %v, %d are held, %d bytes of memory", err, len(m.local.pins), m.Memory())
	}
}

// A reader on another node pins a stream for a minute. Streams that are read and then deleted must
// not fill the memory meanwhile.
func TestEvictDropsDeletedStreamsLast(t *testing.T) {
	m := NewMachine(0)
	create := func(name Name) uint64 {
		created, _ := m.Apply(&Command{Op: OpCreate, Name: name, Data: []byte("whole"), Expiry: Expiry{TTL: -1}}, nil)
		return created.Info.ID
	}
	deleted, flushed := create("v1/deleted"), create("v1/flushed")
	m.Pin(deleted)
	m.Apply(&Command{Op: OpDelete, Name: "v1/deleted"}, nil)
	m.Apply(&Command{Op: OpFlush, Flush: &Flush{Object: 1, Size: 5, Ranges: []FlushedRange{{Name: "v1/flushed", ID: flushed, To: 5}}}}, nil)
	for _, want := range []error{nil, ErrNotFound} {
		freed := m.Evict(1)
		if _, err := m.InheritedPlan("v1/deleted", deleted, 1, 5); freed == 0 || !errors.Is(err, want) {
			t.Errorf("after %d bytes were evicted: %v, want %v", freed, err, want)
		}
	}
	if m.Unpin(deleted); m.Memory() != 0 {
		t.Errorf("%d bytes of memory are left", m.Memory())
	}
}
