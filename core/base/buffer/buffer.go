// Package buffer pools byte slices, to reduce garbage collection.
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

// Pool keeps slices in size classes that double from Smallest. The zero value is ready, and safe
// for concurrent use.
type Pool struct {
	Smallest int // in bytes; 1 KiB when zero

	classes [classes]sync.Pool // each holds *byte: the start of a slice as large as the class
}

// Get returns an empty slice with a capacity of at least n.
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

// Capacity returns the capacity of the slice that Get(n) returns.
func (p *Pool) Capacity(n int) int {
	unit := cmp.Or(p.Smallest, smallest)
	class := bits.Len(uint(max(n, 1)-1) / uint(unit))
	if n > largest || class >= classes {
		return n
	}
	return unit << class
}

// Put adds a slice that is no longer used to the pool. It need not come from Get.
func (p *Pool) Put(b []byte) {
	unit := cmp.Or(p.Smallest, smallest)
	class := bits.Len(uint(cap(b))/uint(unit)) - 1
	if class >= 0 && class < classes && cap(b) <= 2*largest {
		p.classes[class].Put(unsafe.SliceData(b))
	}
}
