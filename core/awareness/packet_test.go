package awareness

import (
	"bytes"
	"os"
	"reflect"
	"testing"
)

func example() packet {
	return packet{kind: kindMessage, key: Key{"v1/doc", "default"}, id: 4096, value: 1_800_000_000_000_000, origin: 7, data: []byte("hello")}
}

func TestPacketsKeepTheirFormat(t *testing.T) {
	golden, err := os.ReadFile("testdata/message-v1.bin")
	if err != nil {
		t.Fatal(err)
	}
	want := example()
	if got, err := decodePacket(golden); err != nil || !reflect.DeepEqual(got, want) || !bytes.Equal(want.encode(), golden) {
		t.Errorf("decoded %+v, %v; encoded %x", got, err, want.encode())
	}
	for i := range golden {
		damaged := bytes.Clone(golden)
		damaged[i] ^= 1
		for _, b := range [][]byte{damaged, golden[:i]} {
			if _, err := decodePacket(b); err == nil {
				t.Errorf("%x was accepted", b)
			}
		}
	}
}

func FuzzDecodePacket(f *testing.F) {
	f.Add(new(example()).encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		if p, err := decodePacket(b); err == nil && !bytes.Equal(p.encode(), b) {
			t.Errorf("%x is decoded as %+v", b, p)
		}
	})
}
