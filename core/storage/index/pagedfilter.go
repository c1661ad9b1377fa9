package index

import (
	"context"
	"encoding/binary"
	"hash/crc32"
	"iter"
	"strconv"
	"strings"

	"github.com/cespare/xxhash/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
)

// A large table has a paged filter: a Bloom filter in which all bits of a key are in one small page
// with a checksum of its own. A lookup reads that page from the file. So the filter takes no
// memory, and a key that the table lacks costs the block cache nothing.
//
// Pebble stores the pages as the table's filter block, but never reads that, because no reader
// knows the filter's name.
const (
	pageBytes    = 256
	pageBitBytes = pageBytes - crc32.Size
	rowsPerPage  = pageBitBytes * 8 / 10
	bitsPerKey   = 6
	// pagedName is followed by the offset of the first page, which Pebble tells only after reading
	// all index blocks.
	pagedName = "ursula.PagedFilter@"
)

// locateKey returns the page of the key with the hash h, and its bits in that page.
func locateKey(h uint64, pages int64) (page int64, bits iter.Seq[uint64]) {
	return int64((h >> 32) * uint64(pages) >> 32), func(yield func(uint64) bool) {
		for i, x := 0, h; i < bitsPerKey; i++ {
			if x *= 0x9e3779b97f4a7c15; !yield((x >> 32) * (pageBitBytes * 8) >> 32) {
				return
			}
		}
	}
}

// pageChecksum depends on the page's offset in the file, so that no page passes for another.
func pageChecksum(page []byte, offset int64) uint32 {
	return crc32.Update(uint32(offset), crc32.MakeTable(crc32.Castagnoli), page[:pageBitBytes])
}

// pagedFilterWriter is the sstable.FilterPolicy and the sstable.FilterWriter of one table.
type pagedFilterWriter struct {
	pages  []byte
	out    *writable
	offset int64 // set by Finish
}

func newPagedFilterWriter(rows int, out *writable) *pagedFilterWriter {
	return &pagedFilterWriter{pages: make([]byte, (rows/rowsPerPage+1)*pageBytes), out: out}
}

// Name implements sstable.FilterPolicy. Pebble stores what it returns after Finish.
func (w *pagedFilterWriter) Name() string { return pagedName + strconv.FormatInt(w.offset, 10) }

// MayContain implements sstable.FilterPolicy.
func (w *pagedFilterWriter) MayContain(sstable.FilterType, []byte, []byte) bool { return true }

// NewWriter implements sstable.FilterPolicy.
func (w *pagedFilterWriter) NewWriter(sstable.FilterType) sstable.FilterWriter { return w }

// AddKey implements sstable.FilterWriter.
func (w *pagedFilterWriter) AddKey(key []byte) { w.addHash(xxhash.Sum64(key)) }

func (w *pagedFilterWriter) addHash(h uint64) {
	page, bits := locateKey(h, int64(len(w.pages)/pageBytes))
	for bit := range bits {
		w.pages[page*pageBytes+int64(bit/8)] |= 1 << (bit % 8)
	}
}

// Finish implements sstable.FilterWriter. Pebble has written all earlier blocks, and writes the
// result next, without compression.
func (w *pagedFilterWriter) Finish(dst []byte) []byte {
	w.offset = w.out.size
	for at := 0; at < len(w.pages); at += pageBytes {
		binary.LittleEndian.PutUint32(w.pages[at+pageBitBytes:], pageChecksum(w.pages[at:], w.offset+int64(at)))
	}
	if len(dst) == 0 {
		return w.pages
	}
	return append(dst, w.pages...)
}

// pagedFilter locates the paged filter of a table. It has no pages if there is none.
type pagedFilter struct {
	file          readable
	offset, pages int64
}

// newPagedFilter returns the zero value for a table without a paged filter.
func newPagedFilter(properties *sstable.Properties, file readable) pagedFilter {
	at, paged := strings.CutPrefix(properties.FilterPolicyName, pagedName)
	offset, err := strconv.ParseInt(at, 10, 64)
	if !paged || err != nil {
		return pagedFilter{}
	}
	return pagedFilter{file, offset, int64(properties.FilterSize / pageBytes)}
}

// excludes reports whether the table certainly lacks a key. A page that is damaged or cannot be
// read excludes none.
func (f *pagedFilter) excludes(key []byte) bool {
	n, bits := locateKey(xxhash.Sum64(key), f.pages)
	page, offset := make([]byte, pageBytes), f.offset+n*pageBytes
	if f.file.ReadAt(context.Background(), page, offset) != nil || binary.LittleEndian.Uint32(page[pageBitBytes:]) != pageChecksum(page, offset) {
		return false
	}
	for bit := range bits {
		if page[bit/8]&(1<<(bit%8)) == 0 {
			return true
		}
	}
	return false
}
