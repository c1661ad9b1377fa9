package journal

import (
	"fmt"
	"hash/crc32"
	"path/filepath"

	"ursula/core/base/bitflip"
	"ursula/core/storage/vfs"
	"ursula/core/storage/vfs/flipfs"
)

// FindFlips adds the single flipped bits of a journal to flips: at most one in each segment header
// and each frame. It skips other damage, which OpenReadOnly reports.
func FindFlips(files vfs.FS, dir string, flips flipfs.Flips) error {
	names, err := files.List(dir)
	if err != nil {
		return fmt.Errorf("journal: %w", err)
	}
	r := &recovery{journal: &Journal{fs: files}}
	for _, name := range names {
		if _, ok := parseSegmentName(name); !ok {
			continue
		}
		name = filepath.Join(dir, name)
		data, err := r.load(name)
		if err != nil && !isCorruption(err) {
			return err
		}
		if found := segmentFlips(data); len(found) > 0 {
			flips[name] = found
		}
	}
	return nil
}

// segmentFlips corrects the flipped bits in a segment's data, and returns them.
func segmentFlips(data []byte) (flips []bitflip.Bit) {
	if _, err := decodeHeader(data); err != nil && len(data) >= headerSize {
		if flip, found := bitflip.Try(data[:headerSize], func() bool { _, err := decodeHeader(data); return err == nil }); found {
			flip.Flip(data)
			flips = append(flips, flip)
		}
	}
	h, err := decodeHeader(data)
	if err != nil {
		return nil
	}
	for at := headerSize; ; {
		f, err := decodeFrame(data[at:], h.salt)
		if err == nil && f.seal {
			return flips
		} else if err == nil {
			at += f.size()
			continue
		}
		next, more := findFrame(data[at:], h.salt)
		if flip, found := frameFlip(data[at:], h.salt); found && (more || !mayBeTorn(data, at, flip, h.salt)) {
			flip.Flip(data[at:])
			flips = append(flips, flip.From(int64(at)))
		} else if more {
			at += next
		} else {
			return flips
		}
	}
}

// frameFlip returns the one bit that keeps b from beginning with a valid frame.
func frameFlip(b []byte, salt uint64) (_ bitflip.Bit, found bool) {
	if len(b) < frameHeaderSize {
		return 0, false
	}
	if _, err := decodeFrame(b, salt); err == errChecksum {
		length := int(le.Uint32(b[24:]))
		if flip, found := bitflip.Locate(le.Uint32(b[4:]), crc32.Checksum(b[8:frameHeaderSize+length], castagnoli), length); found {
			return flip.From(frameHeaderSize), true
		}
	}
	return bitflip.Try(b[:frameHeaderSize], func() bool { _, err := decodeFrame(b, salt); return err == nil })
}

// sectorSize is the unit in which a disk may keep or lose the parts of an interrupted write.
const sectorSize = 512

// mayBeTorn reports whether a crash can explain a frame of a segment that is one bit away from
// being valid. The part of a write that did not reach the disk reads as zeros, up to the edge of a
// sector or of the frame.
func mayBeTorn(data []byte, at int, flip bitflip.Bit, salt uint64) bool {
	flip.Flip(data[at:])
	f, _ := decodeFrame(data[at:], salt)
	flip.Flip(data[at:])
	flipped, end := at+int(flip.Offset()), at+f.size()
	for from := at; from < end; {
		to := min((from/sectorSize+1)*sectorSize, end)
		switch {
		case allZero(data[from:to]):
			return true
		case from <= flipped && flipped < to && (allZero(data[from:flipped+1]) || allZero(data[flipped:to])):
			return true
		}
		from = to
	}
	return false
}
