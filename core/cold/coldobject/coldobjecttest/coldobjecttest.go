// Package coldobjecttest lets tests look into stored cold objects, which may be compressed.
package coldobjecttest

import (
	"bytes"
	"context"
	"encoding/binary"

	"ursula/core/cold/coldobject"
)

// Contains reports whether a file contains the given text, either literally or, if the file is a
// cold object, in the names or the decompressed data of its ranges. Unreadable blocks are skipped.
func Contains(file []byte, text string) bool {
	if bytes.Contains(file, []byte(text)) {
		return true
	}
	const footerSize = 56
	if len(file) < footerSize {
		return false
	}
	footer := file[len(file)-footerSize:]
	id := coldobject.ID{Group: binary.LittleEndian.Uint32(footer[8:]), Object: binary.LittleEndian.Uint64(footer[16:])}
	ctx, src := context.Background(), source{bytes.NewReader(file)}
	index, err := coldobject.ReadIndex(ctx, src, id, int64(len(file)))
	if err != nil {
		return false
	}
	var plain []byte
	var end uint64
	for _, e := range index.Entries() {
		plain, end = append(plain, e.Name...), max(end, e.Offset+e.To-e.From)
	}
	reader, buf := coldobject.NewReader(), make([]byte, coldobject.Space(0, coldobject.BlockSize))
	for at := uint64(0); at < end; at += coldobject.BlockSize {
		parts, _ := reader.Read(ctx, src, id, at, min(end-at, coldobject.BlockSize), buf)
		plain = append(plain, bytes.Join(parts, nil)...)
	}
	return bytes.Contains(plain, []byte(text))
}

// Compressed reports whether a cold object is in the compressed format, version 3.
func Compressed(object []byte) bool {
	return len(object) >= 6 && binary.LittleEndian.Uint16(object[4:]) == 3
}

type source struct{ file *bytes.Reader }

// ReadAt implements coldobject.Source.
func (s source) ReadAt(_ context.Context, dst []byte, offset int64) (int, error) {
	return s.file.ReadAt(dst, offset)
}
