// Package zerocopy passes in-memory stream data to a socket by reference, with vmsplice and splice
// on Linux.
//
// The kernel reads such memory long after the call has returned: until the peer has acknowledged
// the bytes or, over loopback, has read them. It never reports when that is. Two invariants keep
// the bytes intact:
//   - A Pipe accepts only bytes of a ring.Block, which are never overwritten.
//   - Before the garbage collector reuses such a block, its pages are detached from the process.
//     Sockets keep the old pages, and the next allocation at that address gets new ones.
//
// The package knows nothing of HTTP.
package zerocopy

import (
	"os"

	"ursula/core/stream/ring"
)

// Copies is how often a block is copied before it is passed by reference. Replacing detached pages
// costs about as much as zero-copy saves over this many reads, and most bytes are read once.
const Copies = 8

// Shared is memory that the kernel may refer to for any length of time.
type Shared struct{ bytes []byte }

// Share prepares p for a Pipe. It returns false if the caller has to copy p: it is in none of the
// blocks, or its block shares pages with other allocations or has not been read often enough.
func Share(p []byte, blocks []*ring.Block) (Shared, bool) {
	b := countRead(p, blocks)
	if b == nil {
		return Shared{}, false
	}
	b.BeforeReuse(detach)
	return Shared{p}, true
}

// CountCopy records that the caller copies parts, and reports whether Share would have accepted one
// of them.
func CountCopy(parts [][]byte, blocks []*ring.Block) (shareable bool) {
	for _, p := range parts {
		shareable = countRead(p, blocks) != nil || shareable
	}
	return shareable
}

// countRead records a read of p, and returns its block if that may be shared.
func countRead(p []byte, blocks []*ring.Block) *ring.Block {
	for _, b := range blocks {
		if supported && len(p) > 0 && b.Contains(p) && b.Aligned(os.Getpagesize()) && b.CountRead(len(p)) >= Copies {
			return b
		}
	}
	return nil
}
