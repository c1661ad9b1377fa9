package message_test

import (
	"bytes"
	"errors"
	"reflect"
	"runtime"
	"testing"

	"github.com/hashicorp/raft"

	"ursula/infra/rpc/rafttransport/message"
	"ursula/infra/rpc/transport/wire"
)

// FuzzMessages feeds bytes to every decoder. None may panic, each error wraps ErrMalformed,
// and a message that was decoded is the same after it was encoded again.
func FuzzMessages(f *testing.F) {
	for i, m := range samples() {
		f.Add(i, encode(f, m))
	}
	f.Add(0, []byte{3, 0, 0, 0, 0, 0xff, 0xff, 0xff, 0xff, 0x0f})
	f.Fuzz(func(t *testing.T, which int, b []byte) {
		_, _ = message.ReadRecord(bytes.NewReader(b))
		all := samples()
		first := empty(all[uint(which)%uint(len(all))])
		if err := message.Decode(b, me, first); err != nil {
			if !errors.Is(err, wire.ErrMalformed) {
				t.Fatal(err)
			}
			return
		}
		second := empty(first)
		if err := message.Decode(encode(t, first), me, second); err != nil || !reflect.DeepEqual(first, second) {
			t.Fatalf("%+v became %+v, %v", first, second, err)
		}
	})
}

// TestALieAboutLengthTakesNoMemory gives each decoder a small message that claims to be a
// large one.
func TestALieAboutLengthTakesNoMemory(t *testing.T) {
	lie := []byte{3, 0, 0, 0, 0, 0xff, 0xff, 0xff, 0xff, 0x0f, 0, 0}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	var r raft.AppendEntriesRequest
	if err := message.Decode(lie, me, &r); !errors.Is(err, wire.ErrMalformed) {
		t.Error(err)
	}
	if _, err := message.ReadRecord(bytes.NewReader([]byte{0xff, 0xff, 0xff, 0x7f, 0, 0, 0, 0})); !errors.Is(err, wire.ErrMalformed) {
		t.Error(err)
	}
	runtime.ReadMemStats(&after)
	if n := after.TotalAlloc - before.TotalAlloc; n > 1<<20 {
		t.Errorf("%d bytes allocated", n)
	}
}
