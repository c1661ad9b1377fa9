package migrate

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"io/fs"
	"math"
	"path"

	"ursula/core/storage/vfs"
)

// isOld reports whether a snapshot, or the first command in the journal, has the version of cdaa77f.
// node.json does not tell: 070537e writes the same version. It runs at every start, so it reads only
// a few bytes of each file and verifies no checksum. Damage shows when the files are opened.
func isOld(files vfs.FS, dir string) (bool, error) {
	groups, err := numberedDirs(files, path.Join(dir, groupsDir), "")
	if err != nil {
		return false, err
	}
	for _, group := range groups {
		if version, err := firstVersion(files, group, ".snap", snapshotVersionIn); err != nil || version == oldSnapshotVersion {
			return err == nil, err
		}
	}
	version, err := firstVersion(files, path.Join(dir, journalDir), ".seg", batchVersionIn)
	return version == oldBatchVersion, err
}

// firstVersion returns the first version that peek finds in the files with an extension, or 0.
func firstVersion(files vfs.FS, dir, ext string, peek func(*bufio.Reader) byte) (byte, error) {
	names, err := files.List(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return 0, err
	}
	for _, name := range names {
		if path.Ext(name) != ext {
			continue
		}
		f, err := files.Open(path.Join(dir, name))
		if err != nil {
			return 0, err
		}
		version := peek(bufio.NewReader(io.NewSectionReader(f, 0, math.MaxInt64)))
		if err := f.Close(); err != nil || version != 0 {
			return version, err
		}
	}
	return 0, nil
}

// snapshotVersionIn reads a snapshot file up to the version of its content (docs/formats/snapshot.md).
func snapshotVersionIn(r *bufio.Reader) byte {
	const header, sum, blockHeader, index = 16, 4, 8, 8
	head, err := r.Peek(header)
	if err != nil {
		return 0
	}
	_, _ = r.Discard(header + int(binary.LittleEndian.Uint32(head[12:])) + sum + blockHeader + index) // Peek reports the error
	content, err := r.Peek(len(snapshotMagic) + 1)
	if err != nil || !bytes.HasPrefix(content, []byte(snapshotMagic)) {
		return 0
	}
	return content[len(snapshotMagic)]
}

// batchVersionIn reads a segment up to its first entry with commands (docs/formats/journal.md).
func batchVersionIn(r *bufio.Reader) byte {
	const segmentHeader, frameHeader, recordHeader, entryHeader = 64, 32, 16, 32
	const kindEntry, kindMoved, typeCommand = 1, 2, 0
	_, _ = r.Discard(segmentHeader) // here and below, Peek reports the error
	for {
		frame, err := r.Peek(frameHeader)
		if err != nil || string(frame[:4]) != "URJF" {
			return 0
		}
		body := int(binary.LittleEndian.Uint32(frame[24:]))
		_, _ = r.Discard(frameHeader)
		for body > 0 {
			record, err := r.Peek(recordHeader)
			if err != nil {
				return 0
			}
			length, kind := int(binary.LittleEndian.Uint32(record[4:])), record[12]
			if (kind == kindEntry || kind == kindMoved) && length > entryHeader {
				record, err := r.Peek(recordHeader + entryHeader + 1)
				if err != nil {
					return 0
				}
				if entry := record[recordHeader:]; entry[24] == typeCommand && binary.LittleEndian.Uint32(entry[28:]) == 0 {
					return entry[entryHeader]
				}
			}
			size := (recordHeader + length + 7) &^ 7
			_, _ = r.Discard(size)
			body -= size
		}
	}
}
