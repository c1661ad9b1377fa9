package feed

import (
	"encoding/hex"
	"reflect"
	"testing"

	"ursula/core/stream"
)

// Two releases must agree on these bytes; docs/internals/formats/tail-events.md describes them.
const (
	goldenRequest = "0900000000000000" + "01" + "02000000" + "01000000" + "7deea739936bf1c8" + "22e2c57c9a612b44" + "0300000000000000"
	goldenAnswer  = "0100000000000000" + "01" + "01000000" + "01000000" + "03000000" + "0400000000000000" + "0500000000000000" +
		"0700000000000000" + "0800000000000000" + "01" + "00" + "0400" + "76312f61"
)

func TestSyncMessages(t *testing.T) {
	r := request{session: 9, open: true, add: []Key{Stream("v1/a"), Prefix("v1/")}, remove: []Key{Deletions}}
	a := answer{true, []span{{3, 4, 5}}, []stream.Event{{Name: "v1/a", ID: 7, From: 8, To: 8, Closed: true}}}
	if got := hex.EncodeToString(r.encode()); got != goldenRequest {
		t.Errorf("request %s", got)
	}
	if got := hex.EncodeToString(a.encode()); got != goldenAnswer {
		t.Errorf("answer %s", got)
	}
	if got, err := decodeRequest(r.encode()); err != nil || !reflect.DeepEqual(got, r) {
		t.Errorf("decoded %v, %v", got, err)
	}
	if got, err := decodeAnswer(a.encode()); err != nil || !reflect.DeepEqual(got, a) {
		t.Errorf("decoded %v, %v", got, err)
	}
}

func TestMessagesOfAnotherLengthAreRefused(t *testing.T) {
	for golden, decode := range map[string]func([]byte) error{
		goldenRequest: func(b []byte) error { _, err := decodeRequest(b); return err },
		goldenAnswer:  func(b []byte) error { _, err := decodeAnswer(b); return err },
	} {
		b, _ := hex.DecodeString(golden + "00")
		for n := range len(b) + 1 {
			if err := decode(b[:n]); (err == nil) != (n == len(b)-1) {
				t.Errorf("%d of %d bytes: %v", n, len(b)-1, err)
			}
		}
	}
}
