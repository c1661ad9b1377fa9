package streamcopy

import (
	"context"
	"slices"

	"ursula/core/client"
)

const (
	// maxBootstrap bounds the bytes whose appends keep their boundaries. Only a bootstrap shows
	// them.
	maxBootstrap = 32 << 20

	// A server that sends only whole bootstraps is asked for one that has at most cheapBootstrap
	// bytes, or rereadFactor times the new ones.
	cheapBootstrap = 64 << 10
	rereadFactor   = 4
)

// boundaries are the positions in the destination at which appends of the source end, in ascending
// order. What precedes the first one may be joined and divided. They matter in a stream that is not
// JSON: its bootstrap has a part for each append, and a snapshot must lie between two. In a JSON
// stream they become the offsets of State messages.
type boundaries []int64

// last returns the last position, or 0.
func (c boundaries) last() int64 {
	if len(c) == 0 {
		return 0
	}
	return c[len(c)-1]
}

// after returns the boundaries after a position.
func (c boundaries) after(position int64) boundaries {
	i, _ := slices.BinarySearch(c, position+1)
	return c[i:]
}

// whole returns how many of n bytes at a position do not leave a known append incomplete.
func (c boundaries) whole(position int64, n int) int {
	if i := len(c) - len(c.after(position+int64(n))); i > 0 && i < len(c) {
		return int(max(c[i-1], position) - position)
	}
	return n
}

// learnBoundaries asks an Ursula source where its new appends end. Those before its snapshot cannot
// get a snapshot any more.
func (c *cursor) learnBoundaries(ctx context.Context, source head) (boundaries, error) {
	from, position := c.at, c.stored
	if source.snapshot > position {
		from, position = source.snapshotAt, source.snapshot
	}
	shift := c.dest.origin.shift
	document, known, err := c.from.newAppends(ctx, source, from, source.tail-position)
	if err != nil {
		return nil, err
	}
	if !known {
		if source.snapshotAt != "" || position > source.first && !c.mirror.text {
			c.report.warnOnce("appends are joined, so a bootstrap of the copy has other parts than the source's")
		}
		return boundaries{position - shift}, nil
	}
	ends := make(boundaries, len(document.Updates)+1)
	ends[len(ends)-1] = source.position(document.Next) - shift
	for i, update := range slices.Backward(document.Updates) {
		ends[i] = ends[i+1] - int64(len(update))
	}
	if position-shift < ends[0] { // the bootstrap began at a newer snapshot
		return nil, errChanged
	}
	return slices.Compact(ends), nil
}

// newAppends returns a bootstrap with the appends after an offset, which have about size bytes,
// unless that costs too much.
func (s *sourceStream) newAppends(ctx context.Context, source head, from client.Offset, size int64) (_ client.Document, known bool, err error) {
	if source.conditional && !s.wholeBootstraps && size <= maxBootstrap {
		document, err := s.BootstrapAfter(ctx, from)
		s.wholeBootstraps = hasCode(err, "invalid-parameter")
		if !s.wholeBootstraps {
			return document, true, err
		}
	}
	whole := source.tail - max(source.first, source.snapshot)
	if whole > maxBootstrap || source.snapshotAt == "" && whole > max(cheapBootstrap, rereadFactor*size) {
		return client.Document{}, false, nil
	}
	document, err := s.Bootstrap(ctx)
	return document, true, err
}
