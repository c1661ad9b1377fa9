package transport

import (
	"bytes"
	"testing"

	"ursula/core/base/quota"
	"ursula/infra/rpc/transport/wire"
)

func TestAMessageWithoutMemoryIsDroppedAndOthersGoOn(t *testing.T) {
	memory := quota.NewCounter(5)
	a := assembler{memory: callMemory{cluster: memory}}
	add := func(id uint64, flags wire.Flags, body string) Message {
		t.Helper()
		m, whole, err := a.add(wire.Header{ID: id, Flags: flags}, []byte(body))
		if err != nil || whole == (flags == wire.More) {
			t.Fatal(whole, err)
		}
		return m
	}
	add(1, wire.More, "ab")
	add(2, wire.More, "12")
	add(2, wire.More, "34")
	add(1, wire.More, "cdef") // alone, it may exceed the limit
	if m := add(2, 0, "5"); !m.dropped || len(m.Body()) > 0 {
		t.Errorf("the second message is %+v", m)
	}
	if m := add(1, 0, "g"); m.dropped || string(m.Body()) != "abcdefg" {
		t.Errorf("the first message is %+v", m)
	}
	add(3, wire.More, "cut")
	a.close()
	if !memory.Take(1, 0) || !memory.Take(4, 0) || memory.Take(1, 0) {
		t.Error("the memory was not returned exactly")
	}
}

func TestAMessageOutlivesTheBuffersOfItsFrames(t *testing.T) {
	var a assembler
	var messages []Message
	for i := range byte(3) {
		_, _, err := a.add(wire.Header{Flags: wire.More}, bytes.Repeat([]byte{i}, wire.MaxBody))
		m, whole, last := a.add(wire.Header{}, nil)
		if err != nil || last != nil || !whole {
			t.Fatalf("message %d is incomplete: %v, %v", i, err, last)
		}
		messages = append(messages, m)
	}
	for i, m := range messages {
		if !bytes.Equal(m.Own(), bytes.Repeat([]byte{byte(i)}, wire.MaxBody)) {
			t.Errorf("a later message has overwritten message %d", i)
		}
	}
}
