package cold

import (
	"context"

	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
)

// plainSizes caches the uncompressed sizes of a group's objects; the state knows only their stored
// sizes. Compaction compares an object's uncompressed size with its live bytes to find sparse
// objects, in which few bytes are still live. Only one job at a time uses a plainSizes.
type plainSizes struct{ known map[uint64]int64 }

// lookup returns a function that gives an object's uncompressed size. Call lookup again for each
// compaction plan.
//
// The function reuses the sizes that were looked up for the previous plan. It reads any other size
// from the object's footer.
//
// If that read fails, it returns the object's stored size, which is at most the uncompressed size.
// Too small a size is harmless. It makes the object look less sparse than it is, so at worst the
// object is not compacted.
func (p *plainSizes) lookup(ctx context.Context, from source, stored func(object uint64) int64) func(object uint64) int64 {
	ctx, before, failing := objstore.ReadOnce(ctx), p.known, false
	known := make(map[uint64]int64, len(before))
	p.known = known
	return func(object uint64) int64 {
		size, ok := before[object]
		if !ok {
			if failing { // the store has already failed; do not wait for another failure per object
				return stored(object)
			}
			var err error
			if size, err = coldobject.PlainSize(ctx, from.of(object), from.id(object), stored(object)); err != nil {
				failing = !manifest.IsLost(err)
				return stored(object)
			}
		}
		known[object] = size
		return size
	}
}
