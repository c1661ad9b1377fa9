package blockcache

import (
	"sync"
	"unsafe"
)

// spare is room behind the data, so that the disk gets whole pages: to change a part of a
// page, the system may have to read it first.
const spare = pageBytes

// buffers keeps the memory of the largest windows for those that follow. To clear new
// memory takes longer than to fill it.
type buffers struct {
	largest int64
	pool    sync.Pool // of *byte: the start of a slice of the largest size
}

// space is how much memory a window of so many bytes takes.
func (b *buffers) space(length int64) int64 {
	if length > b.largest/2 {
		return b.largest
	}
	return length + spare
}

func (b *buffers) get(length int64) []byte {
	if b.space(length) == b.largest {
		if start, ok := b.pool.Get().(*byte); ok {
			return unsafe.Slice(start, b.largest)[:length]
		}
	}
	return make([]byte, length, b.space(length))
}

// put takes memory that nobody uses any more.
func (b *buffers) put(data []byte) {
	if int64(cap(data)) == b.largest {
		b.pool.Put(unsafe.SliceData(data))
	}
}

// fit returns data in no more than twice the memory that it needs.
func (b *buffers) fit(data []byte) []byte {
	if cap(data) <= 2*(len(data)+spare) {
		return data
	}
	defer b.put(data)
	return append(make([]byte, 0, len(data)+spare), data...)
}
