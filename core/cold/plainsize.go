package cold

import (
	"context"

	"ursula/core/cold/coldobject"
	"ursula/core/objstore"
)

// plainSizes remembers how large a group's objects would be without compression. Compaction
// compares that with their live bytes; the state only knows the stored size. One task at a time uses it.
type plainSizes struct{ known map[uint64]int64 }

// lookup returns a size function for one plan. The function reads the footer of each object that the previous plan did
// not ask about. If that read fails, it returns the stored size, which makes the object look less sparse.
func (p *plainSizes) lookup(ctx context.Context, from source, stored func(object uint64) int64) func(object uint64) int64 {
	ctx, before, failing := objstore.ReadOnce(ctx), p.known, false
	known := make(map[uint64]int64, len(before))
	p.known = known
	return func(object uint64) int64 {
		size, ok := before[object]
		if !ok {
			if failing { // do not wait for the store once for each object
				return stored(object)
			}
			var err error
			if size, err = coldobject.PlainSize(ctx, from.of(object), from.id(object), stored(object)); err != nil {
				failing = !isLost(err)
				return stored(object)
			}
		}
		known[object] = size
		return size
	}
}
