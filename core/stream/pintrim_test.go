package stream

import (
	"errors"
	"slices"
	"testing"
)

// heldStream returns a machine with a held stream of one-byte messages, and a function that trims
// it.
func heldStream(t *testing.T, messages int) (m *Machine, id uint64, trim func(at uint64)) {
	m = NewMachine(0)
	created, _ := m.Apply(&Command{Op: OpCreate, Name: "v1/s", ContentType: DefaultContentType, Expiry: Forever()}, nil)
	for i := range messages {
		m.Apply(&Command{Op: OpAppend, Name: "v1/s", ContentType: DefaultContentType, Data: []byte{'a' + byte(i)}}, nil)
	}
	id = created.Info.ID
	m.Pin(id)
	return m, id, func(at uint64) {
		t.Helper()
		if r, _ := m.Apply(&Command{Op: OpTrim, Name: "v1/s", ID: id, Position: at, Automatic: true}, nil); r.Err != nil {
			t.Fatal(r.Err)
		}
	}
}

func TestAResponseInProgressSurvivesTrims(t *testing.T) {
	m, id, trim := heldStream(t, 5)
	memory := m.Memory()
	trim(2)
	trim(5)
	plan, err := m.InheritedPlan("v1/s", id, 1, 4)
	if err != nil || string(slices.Concat(plan.Spans[0].Hot...)) != "bcd" || m.Memory() != memory {
		t.Fatalf("%+v, %v, %d bytes of memory", plan, err, m.Memory())
	}
	if ends := m.RecordEnds("v1/s", id, 1, 4); !slices.Equal(ends, []uint64{2, 3, 4}) {
		t.Errorf("messages end at %d", ends)
	}
	if _, err := m.ReadPlan("v1/s", 0, 1, 3); !errors.Is(err, ErrTrimmed) {
		t.Errorf("a new read: %v", err)
	}
	m.Unpin(id)
	if _, err := m.InheritedPlan("v1/s", id, 1, 4); !errors.Is(err, ErrTrimmed) || m.Memory() != 0 {
		t.Errorf("after the response: %v, %d bytes of memory", err, m.Memory())
	}
}

func TestTrimmedBytesOfHoldersAreBounded(t *testing.T) {
	const messages = maxUntrimmed + 1
	m, id, trim := heldStream(t, messages)
	for at := range uint64(messages) {
		trim(at + 1)
	}
	for from, want := range []error{ErrTrimmed, nil} {
		if _, err := m.InheritedPlan("v1/s", id, uint64(from), messages); !errors.Is(err, want) {
			t.Errorf("from %d on: %v, want %v", from, err, want)
		}
	}
	m.Evict(1)
	if _, err := m.InheritedPlan("v1/s", id, 1, messages); !errors.Is(err, ErrTrimmed) || m.Memory() != 0 {
		t.Errorf("under memory pressure: %v, %d bytes of memory", err, m.Memory())
	}
	if m.Unpin(id); m.Memory() != 0 {
		t.Errorf("%d bytes of memory at the end", m.Memory())
	}
}
