package raftsnap

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"path"

	"ursula/core/base/bitflip"
	"ursula/core/storage/vfs"
	"ursula/core/storage/vfs/flipfs"
)

// FindFlips adds the single flipped bits of the newest snapshot in a directory to flips: at most
// one in the header and one in each block. It stops at other damage, which reading the snapshot
// reports.
func FindFlips(files vfs.FS, dir string, flips flipfs.Flips) error {
	ids, err := OpenReadOnly(files, dir).List()
	if err != nil || len(ids) == 0 {
		return err
	}
	name := path.Join(dir, ids[0]+suffix)
	f, err := files.Open(name)
	if err != nil {
		return fmt.Errorf("open snapshot: %w", err)
	}
	defer f.Close()
	buffer := make([]byte, fixedHeader+maxMeta+4)
	parse, fixed := parseHeader, fixedHeader
	for offset := int64(0); ; parse, fixed, buffer = parseBlock, blockHeader, buffer[:blockHeader+blockBytes] {
		n, err := f.ReadAt(buffer, offset)
		if err != nil && err != io.EOF {
			return fmt.Errorf("read snapshot %s: %w", name, err)
		}
		data := buffer[:n]
		if n < fixed {
			return nil
		}
		if !parse(data).intact() {
			flip, found := findFlip(data, fixed, parse)
			if !found {
				return nil
			}
			flip.Flip(data)
			flips[name] = append(flips[name], flip.From(offset))
		}
		offset += int64(parse(data).size)
	}
}

// part is the header or a block. The zero value is one whose length is impossible.
type part struct {
	size             int // size in the file
	payload          int // bytes after the fixed fields that the checksum covers
	checksumAt       int
	stored, computed uint32
}

func (p part) intact() bool { return p.size > 0 && p.stored == p.computed }

func parseHeader(b []byte) part {
	n := int64(binary.LittleEndian.Uint32(b[12:]))
	if fixedHeader+n+4 > int64(len(b)) {
		return part{}
	}
	end := fixedHeader + int(n)
	return part{end + 4, int(n), end, binary.LittleEndian.Uint32(b[end:]), crc32.Checksum(b[:end], castagnoli)}
}

func parseBlock(b []byte) part {
	n := int64(binary.LittleEndian.Uint32(b))
	if blockHeader+n > int64(len(b)) {
		return part{}
	}
	return part{blockHeader + int(n), int(n), 4, binary.LittleEndian.Uint32(b[4:]), blockSum(b[:blockHeader+n])}
}

// findFlip looks for one flipped bit in a part that begins with fixed fields of the given length.
func findFlip(b []byte, fixed int, parse func([]byte) part) (_ bitflip.Bit, found bool) {
	p := parse(b)
	if flip, found := bitflip.Try(b[:fixed], func() bool { return parse(b).intact() }); found || p.size == 0 {
		return flip, found
	}
	if flip, found := bitflip.Between(p.stored, p.computed); found {
		return flip.From(int64(p.checksumAt)), true
	}
	flip, found := bitflip.Locate(p.stored, p.computed, p.payload)
	return flip.From(int64(fixed)), found
}
