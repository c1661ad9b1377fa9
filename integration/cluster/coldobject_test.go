package cluster

import (
	"bytes"
	"encoding/binary"
	"testing"

	"github.com/klauspost/compress/zstd"
)

func isCompressed(object []byte) bool {
	return len(object) > 56 && bytes.HasSuffix(object, []byte("ursucold")) && binary.LittleEndian.Uint16(object[4:]) == 3
}

// decompressed returns the data and the index of a compressed cold object, by
// docs/internals/formats/cold-object.md. It returns any other file as it is.
func decompressed(t *testing.T, file []byte) (plain []byte) {
	t.Helper()
	if !isCompressed(file) {
		return file
	}
	decoder, err := zstd.NewReader(nil)
	if err != nil {
		t.Fatal(err)
	}
	defer decoder.Close()
	add := func(frame []byte) {
		if plain, err = decoder.DecodeAll(frame, plain); err != nil {
			t.Fatal(err)
		}
	}
	footer := len(file) - 56
	index := footer - int(binary.LittleEndian.Uint64(file[footer+32:]))
	end := func(block int) int { return block + 8 + int(binary.LittleEndian.Uint16(file[block+6:])) + 1 }
	for block := end(0); block < index; block = end(block) {
		if payload := file[block+8 : end(block)]; file[block+4] == 3 {
			add(payload)
		} else {
			plain = append(plain, payload...)
		}
	}
	add(file[index:footer])
	return plain
}
