package manifest

import (
	"bytes"
	"encoding/json"
	"errors"
	"reflect"
	"testing"
)

// FuzzRoot decodes arbitrary content in a valid frame. What is accepted can be written.
func FuzzRoot(f *testing.F) {
	f.Add([]byte(`{"store":"S","epoch":1,"group":3,"tables":[{"entries":2,"runs":[
		{"object":7,"offset":5,"lengths":[10,20],"firsts":["v","v1/b"]}]}]}`))
	f.Add([]byte(`{"tables":[{"entries":1,"runs":[{"offset":18446744073709551615,"lengths":[4294967295],"firsts":[""]}]}]}`))
	f.Fuzz(func(t *testing.T, content []byte) {
		data, err := seal(json.RawMessage(content))
		if err != nil {
			return // not JSON
		}
		var r, again Root
		if err := open("root.json", data, &r); err != nil {
			if !errors.Is(err, ErrDamaged) {
				t.Fatal(err)
			}
			return
		}
		if data, err = r.encode(); err != nil {
			t.Fatal(err)
		}
		if err := open("root.json", data, &again); err != nil || !reflect.DeepEqual(r, again) {
			t.Fatalf("%+v became %+v: %v", r, again, err)
		}
	})
}

// FuzzHeartbeat decodes arbitrary content in a valid frame. What is accepted can be written, and
// stays the same from then on.
func FuzzHeartbeat(f *testing.F) {
	f.Add([]byte(`{"store":"S","epoch":1,"term":2,"groups":[{"term":3,"applied":4,"age":50,"ended":[{"name":"v1/a","id":7}]},{}]}`))
	f.Add([]byte(`{"groups":[{"ended":[]}]}`))
	f.Fuzz(func(t *testing.T, content []byte) {
		data, err := seal(json.RawMessage(content))
		if err != nil {
			return // not JSON
		}
		var h, again Heartbeat
		if open(HeartbeatKey, data, &h) != nil {
			return
		}
		written, err := h.encode()
		if err != nil {
			t.Fatal(err)
		}
		if err := open(HeartbeatKey, written, &again); err != nil {
			t.Fatal(err)
		}
		if data, err = again.encode(); err != nil || !bytes.Equal(data, written) {
			t.Fatalf("%s became %s: %v", written, data, err)
		}
	})
}

// FuzzDocument opens arbitrary bytes.
func FuzzDocument(f *testing.F) {
	data, err := seal(StoreIdentity{Store: "S", Epoch: 1, Groups: 6, Slots: 65538})
	if err != nil {
		f.Fatal(err)
	}
	f.Add(data)
	f.Add([]byte(`{"version":1}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		var id, again StoreIdentity
		if open(IdentityKey, data, &id) != nil {
			return
		}
		data, err := seal(id)
		if err != nil {
			t.Fatal(err)
		}
		if err := open(IdentityKey, data, &again); err != nil || id != again {
			t.Fatalf("%+v became %+v: %v", id, again, err)
		}
	})
}

// FuzzEntries goes through arbitrary bytes as a block.
func FuzzEntries(f *testing.F) {
	f.Add(appendEntry(appendEntry(nil, "v1/a", []byte("entry")), "v1/b", nil))
	f.Add([]byte{1, 'a', 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1})
	f.Fuzz(func(t *testing.T, data []byte) {
		var again []byte
		e := entries{rest: data}
		for e.next() {
			again = appendEntry(again, e.name, e.entry)
		}
		if e.err == nil && len(again) > len(data) || e.err != nil && !errors.Is(e.err, ErrDamaged) {
			t.Fatalf("%d bytes became %d: %v", len(data), len(again), e.err)
		}
	})
}
