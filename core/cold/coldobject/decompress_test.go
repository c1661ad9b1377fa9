package coldobject

import (
	"bytes"
	"errors"
	"runtime"
	"testing"

	"github.com/klauspost/compress/zstd"
)

// craftedObject returns the table and the only block of an object, with right checksums around any
// payload.
func craftedObject(payload []byte, version uint16, data uint64) Memory {
	block := append(make([]byte, headerSize), payload...)
	sealBlock(block, ID{}, 0, version, len(payload), checksum(payload))
	return append(encodeTable(ID{}, data, []int{len(payload)}), block...)
}

func TestDecompressionIsBounded(t *testing.T) {
	huge := make([]byte, 16<<20)
	var unsized bytes.Buffer // a frame that does not state its size
	w, err := zstd.NewWriter(&unsized, zstd.WithWindowSize(BlockSize), zstd.WithEncoderConcurrency(1))
	if err == nil {
		_, err = w.Write(huge)
	}
	if err := errors.Join(err, w.Close()); err != nil {
		t.Fatal(err)
	}
	whole := newEncoder().EncodeAll(huge[:BlockSize], nil)
	for name, frame := range map[string][]byte{
		"huge": newEncoder().EncodeAll(huge, nil), "huge without a size": unsized.Bytes(), "many frames": bytes.Repeat(whole, 256),
		"one byte more": newEncoder().EncodeAll(huge[:BlockSize+1], nil), "one byte less": newEncoder().EncodeAll(huge[:BlockSize-1], nil),
		"cut": whole[:len(whole)-1], "no frame": []byte("text"),
	} {
		object, buf := craftedObject(frame, versionZstd, BlockSize), make([]byte, stride)
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		_, err := Read(t.Context(), object, ID{}, 0, 1, buf)
		runtime.ReadMemStats(&after)
		if allocated := after.TotalAlloc - before.TotalAlloc; !IsCorrupt(err) || !errors.Is(err, ErrFormat) || allocated > 1<<20 {
			t.Errorf("%s: %v, after allocating %d bytes", name, err, allocated)
		}
	}
}

// FuzzReadCompressed gets past the checksums, to the decoder.
func FuzzReadCompressed(f *testing.F) {
	text := bytes.Repeat([]byte(`{"delta":"some text"}`), 50)
	f.Add(newEncoder().EncodeAll(text, nil), true, uint16(len(text)-1))
	f.Add(text, false, uint16(len(text)-1))
	r, buf := NewReader(), make([]byte, stride)
	f.Fuzz(func(t *testing.T, payload []byte, compressed bool, last uint16) {
		if len(payload) == 0 || len(payload) > BlockSize {
			return
		}
		version, data := uint16(versionPlain), uint64(last)+1
		if compressed {
			version = versionZstd
		}
		r.Forget(ID{})
		parts, err := r.Read(t.Context(), craftedObject(payload, version, data), ID{}, 0, data, buf)
		if err != nil && !IsCorrupt(err) || err == nil && sizeOf(parts) != int(data) {
			t.Fatalf("%d bytes of %d, %v", sizeOf(parts), data, err)
		}
	})
}

// FuzzDecodeTable wants each accepted table to name places that fit a read's buffer.
func FuzzDecodeTable(f *testing.F) {
	f.Add(encodeTable(ID{}, 2*BlockSize+1, []int{100, BlockSize, 1})[headerSize:], uint32(BlockSize-1), uint16(2))
	f.Fuzz(func(t *testing.T, table []byte, offset uint32, length uint16) {
		l, err := decodeTable(table)
		if err != nil {
			if !errors.Is(err, ErrFormat) {
				t.Fatal(err)
			}
			return
		}
		at, n := uint64(offset), uint64(length)+1
		if from, size := l.storedRange(at, n); from < int64(len(table)) || size < 0 || size > int64(Space(at, n)) {
			t.Fatalf("[%d, +%d) is at [%d, +%d)", at, n, from, size)
		}
	})
}
