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
