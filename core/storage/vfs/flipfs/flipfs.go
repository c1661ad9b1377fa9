// Package flipfs reads files as if their flipped bits were intact. The packages that know the
// formats find the bits.
package flipfs

import (
	"ursula/core/base/bitflip"
	"ursula/core/storage/vfs"
)

// Flips are the flipped bits of files, by name.
type Flips map[string][]bitflip.Bit

// Correct returns a file system whose Open reads files with the flips undone. It changes nothing on
// disk.
func (f Flips) Correct(files vfs.FS) vfs.FS { return correctedFS{files, f} }

type correctedFS struct {
	vfs.FS
	flips Flips
}

// Open implements vfs.FS.
func (c correctedFS) Open(name string) (vfs.File, error) {
	f, err := c.FS.Open(name)
	if flips := c.flips[name]; err == nil && len(flips) > 0 {
		f = correctedFile{f, flips}
	}
	return f, err
}

type correctedFile struct {
	vfs.File
	flips []bitflip.Bit
}

// ReadAt implements io.ReaderAt.
func (c correctedFile) ReadAt(p []byte, offset int64) (int, error) {
	n, err := c.File.ReadAt(p, offset)
	for _, b := range c.flips {
		b = b.From(-offset)
		if b >= 0 && b.Offset() < int64(n) {
			b.Flip(p)
		}
	}
	return n, err
}

// maxSearched bounds the files in which Search tries every bit.
const maxSearched = 4 << 10

// Search adds the bit of a small file whose correction makes valid true, and reports whether there
// is one. valid must check a checksum.
func (f Flips) Search(files vfs.FS, name string, valid func(corrected vfs.FS) bool) (found bool) {
	size, err := files.Stat(name)
	if err != nil || size > maxSearched {
		return false
	}
	for b := range bitflip.Bit(8 * size) {
		if valid(Flips{name: {b}}.Correct(files)) {
			f[name] = []bitflip.Bit{b}
			return true
		}
	}
	return false
}
