package streamcopy

import (
	"context"
	"slices"
)

// maxBootstrap bounds the bytes after the snapshot whose appends keep their boundaries. Only a bootstrap shows them.
const maxBootstrap = 32 << 20

// cuts are the positions in the content at which appends of the source end, in ascending order. They matter in a stream
// that is not JSON: its bootstrap has a part for each append, and a snapshot must lie between two.
type cuts []uint64

// last returns the last position, or 0.
func (c cuts) last() uint64 {
	if len(c) == 0 {
		return 0
	}
	return c[len(c)-1]
}

// after returns the cuts after a position.
func (c cuts) after(position uint64) cuts {
	i, _ := slices.BinarySearch(c, position+1)
	return c[i:]
}

// whole returns how many of n bytes at a position do not leave a known append incomplete.
func (c cuts) whole(position uint64, n int) int {
	end := position + uint64(n)
	if i := len(c) - len(c.after(end)); i > 0 && i < len(c) {
		return int(max(c[i-1], position) - position)
	}
	return n
}

// split returns the first appends in data, which is at a position: at most count, and limit bytes unless the first one is
// larger. It returns none if the bytes do not reach a cut.
func (c cuts) split(position uint64, data []byte, count, limit int) (appends [][]byte, n int) {
	for _, cut := range c.after(position) {
		end := cut - position
		known := len(appends) == 0 && cut != c[0] // what precedes the first cut may be joined and divided
		if len(appends) == count || end > uint64(len(data)) || end > uint64(limit) && !known {
			break
		}
		appends, n = append(appends, data[n:end]), int(end)
	}
	return appends, n
}

// learnCuts asks an Ursula source where the appends after its snapshot end. Earlier ones cannot get a snapshot any more.
func (t *transfer) learnCuts(ctx context.Context) error {
	source, err := head(ctx, t.From)
	if err != nil {
		return err
	}
	start, _ := t.distance(snapshotOffset(source))
	if tail, _ := t.distance(source.Next); tail-start > maxBootstrap {
		if start > 0 {
			t.warn("more than 32 MiB follow the snapshot, so appends are joined, and a bootstrap of the copy has other parts")
		}
		t.mirror.cuts, t.joined = cuts{start}, true
		return nil
	}
	document, err := t.From.Bootstrap(ctx)
	if err != nil {
		return err
	}
	end, _ := t.distance(document.Next)
	c := make(cuts, len(document.Updates)+1)
	c[len(c)-1] = end
	for i, update := range slices.Backward(document.Updates) {
		c[i] = c[i+1] - min(c[i+1], uint64(len(update)))
	}
	t.mirror.cuts = slices.Compact(c)
	return nil
}
