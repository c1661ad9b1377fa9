package cold_test

import (
	"bytes"
	"encoding/hex"
	"math/rand/v2"
	"testing"
	"testing/synctest"

	"ursula/core/cold"
	"ursula/core/cold/coldobject"
	"ursula/core/objstore/blockcache"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/stream"
)

// A range of an object that the reader has never seen is in the block cache before it is read. The
// block table, the first bytes and the rest take one request each. At offset 0, the first bytes
// come with the block table.
func TestRangesAreReadAheadInBothVersions(t *testing.T) {
	// The first request for a range has 512 KiB, so a shorter range would need no second one. About
	// a quarter of the data is random, so this length exceeds that however well it is compressed.
	const length = 3 << 20
	random := make([]byte, length/2)
	_, _ = rand.NewChaCha8([32]byte{}).Read(random)
	var data []byte
	for line := range len(random) / 16 {
		data = append(hex.AppendEncode(data, random[line*16:][:16]), `","type":"delta","index":0,"id":"`...)
	}
	for _, compress := range []bool{false, true} {
		for offset, requests := range map[uint64]int64{0: 2, length: 3} {
			synctest.Test(t, func(t *testing.T) {
				store, id := newNode(t, faultfs.New()).store, coldobject.ID{Group: 1, Object: 1}
				o, err := coldobject.Build(nil, id, []coldobject.Range{{Name: "v1/s", To: uint64(len(data)), Parts: [][]byte{data}}})
				if err != nil {
					t.Fatal(err)
				}
				if compress {
					if err := o.Compress(); err != nil {
						t.Fatal(err)
					}
					if o.Size > int64(len(data))*3/4 {
						t.Fatalf("the object has %d bytes", o.Size)
					}
				}
				cache, err := blockcache.Open(store, blockcache.Options{})
				if err != nil {
					t.Fatal(err)
				}
				defer cache.Close()
				if err := store.Put(t.Context(), id.Key(), o.Parts...); err != nil {
					t.Fatal(err)
				}
				reader := cold.NewReader(cache, 0)
				pin, at := reader.Pin(1), stream.Cold{Group: 1, Object: 1, Offset: offset}
				defer pin.Release()
				ahead := reader.ReadAhead(false)
				defer ahead.Close()
				ahead.WantSpans(t.Context(), []stream.Span{{To: length, Cold: &at}}, false)
				synctest.Wait()
				before := cache.Stats()
				got, err := pin.ReadSpan(ahead.Attach(t.Context()), at, length)
				if err != nil || !bytes.Equal(bytes.Join(got.Parts, nil), data[offset:][:length]) {
					t.Fatalf("compressed %v, at %d: %v, or other bytes", compress, offset, err)
				}
				if after := cache.Stats(); int64(before.Requests) != requests || int64(after.Requests) != requests {
					t.Errorf("compressed %v, at %d: %d requests before the read and %d after it, want %d",
						compress, offset, before.Requests, after.Requests, requests)
				}
			})
		}
	}
}
