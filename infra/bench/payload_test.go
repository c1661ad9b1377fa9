package bench

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"testing"
)

func TestAppendsOfOneStreamDoNotRepeat(t *testing.T) {
	const size, count = 256, 200
	for contentType, leastStored := range map[string]float64{octets: 0.9, "application/json; charset=utf-8": 0.4} {
		bodies, err := newPayloads(contentType, size)
		if err != nil {
			t.Fatal(err)
		}
		call := Append{Streams: 1, Payload: size, ContentType: contentType}.work(toServer(t, "http://127.0.0.1:1"), "run", bodies)[0][0]
		var stored bytes.Buffer
		compressor := gzip.NewWriter(&stored)
		for range count {
			_, body, _ := bytes.Cut(call.to(0), []byte("\r\n\r\n"))
			if len(body) != size || contentType != octets && !json.Valid(body) {
				t.Fatalf("%s: body %q", contentType, body)
			}
			_, _ = compressor.Write(body)
		}
		if err := compressor.Close(); err != nil || float64(stored.Len()) < leastStored*size*count {
			t.Errorf("%s: %d bytes compress to %d, %v", contentType, size*count, stored.Len(), err)
		}
	}
}

func TestImpossiblePayloadsAreRefused(t *testing.T) {
	for contentType, size := range map[string]int{"application/json": 10, octets: -1, "not a type": 10} {
		if _, err := newPayloads(contentType, size); err == nil {
			t.Errorf("%d bytes of %s were accepted", size, contentType)
		}
	}
}
