package ring

import (
	"runtime"
	"sync"
	"sync/atomic"
	"unsafe"
)

// The Go runtime gives an allocation of more than maxSmall bytes whole pages of heapPage bytes.
// Block.Aligned verifies the result, so a change of the runtime would only cost speed.
const (
	maxSmall = 32 << 10
	heapPage = 8 << 10
)

// Block is the allocation of a large chunk. Each of its bytes is written once, and only the garbage
// collector reuses it. Zero-copy sends (package zerocopy) rely on both, because the kernel keeps
// referring to its pages, so chunks must never be pooled. A Block is safe for concurrent use.
type Block struct {
	memory    []byte
	read      atomic.Int64 // bytes
	finalizer sync.Once
}

// allocate returns an empty slice of the given capacity, and its Block if it is large.
func allocate(capacity int) ([]byte, *Block) {
	if capacity <= maxSmall {
		return make([]byte, 0, capacity), nil
	}
	memory := make([]byte, (capacity+heapPage-1)/heapPage*heapPage)
	return memory[:0:capacity], &Block{memory: memory}
}

func address(p []byte) uintptr { return uintptr(unsafe.Pointer(unsafe.SliceData(p))) }

// Aligned reports whether the block consists of whole pages of the given size.
func (b *Block) Aligned(pageSize int) bool {
	return address(b.memory)%uintptr(pageSize) == 0 && len(b.memory)%pageSize == 0
}

// Contains reports whether p is stored in the block.
func (b *Block) Contains(p []byte) bool {
	return address(p) >= address(b.memory) && address(p)+uintptr(len(p)) <= address(b.memory)+uintptr(len(b.memory))
}

// CountRead records a read of n bytes, and returns the total bytes of earlier reads divided by the
// block's size.
func (b *Block) CountRead(n int) (times int64) {
	return (b.read.Add(int64(n)) - int64(n)) / int64(len(b.memory))
}

// BeforeReuse arranges for release to be called with the block's memory once no slice refers to it.
// The memory stays allocated until release has succeeded; each garbage collection tries again. Only
// the first call has an effect.
func (b *Block) BeforeReuse(release func([]byte) error) {
	b.finalizer.Do(func() { setFinalizer(&b.memory[0], len(b.memory), release) })
}

// setFinalizer sets the finalizer on the bytes themselves, because slices of them outlive the
// Block. runtime.AddCleanup would not do: a cleanup runs after the memory has been freed.
func setFinalizer(first *byte, size int, release func([]byte) error) {
	runtime.SetFinalizer(first, func(first *byte) {
		if release(unsafe.Slice(first, size)) != nil {
			setFinalizer(first, size, release)
		}
	})
}
