// Package buffer keeps byte slices for reuse, so that requests do not leave work for the
// garbage collector.
package buffer

import (
	"cmp"
	"math/bits"
	"sync"
	"unsafe"
)

const (
	smallest = 1 << 10
	largest  = 4 << 20 // larger slices are left to the garbage collector
	classes  = 13
)

// Pool keeps slices of the size Smallest, of twice that, and so on. The zero value is
// ready. All methods may be called concurrently.
type Pool struct {
	Smallest int // in bytes; 1 KiB when zero

	classes [classes]sync.Pool // of *byte: the start of a slice as large as the class
}

// Get returns an empty slice with room for n bytes.
func (p *Pool) Get(n int) []byte {
	unit := cmp.Or(p.Smallest, smallest)
	class := bits.Len(uint(max(n, 1)-1) / uint(unit))
	if n > largest || class >= classes {
		return make([]byte, 0, n)
	}
	if start, ok := p.classes[class].Get().(*byte); ok {
		return unsafe.Slice(start, unit<<class)[:0]
	}
	return make([]byte, 0, unit<<class)
}

// Put takes a slice that nobody uses any more, whether Get made it or an append.
func (p *Pool) Put(b []byte) {
	unit := cmp.Or(p.Smallest, smallest)
	class := bits.Len(uint(cap(b))/uint(unit)) - 1
	if class >= 0 && class < classes && cap(b) <= 2*largest {
		p.classes[class].Put(unsafe.SliceData(b))
	}
}
