package restore

import (
	"context"
	"fmt"
	"math/rand/v2"

	"ursula/core/cold/coldobject"
	"ursula/core/objstore"
	"ursula/core/stream"
)

// rebuiltSize is the size of data and index from which a rebuilt object takes no further range.
const rebuiltSize = 8 << 20

// rebuiltCounters is the lowest counter in the number of a rebuilt object. Leaders begin to count
// below 2³¹, so none gets there.
const rebuiltCounters = 3 << 30

// isRebuilt reports whether a restore has written an object.
func isRebuilt(id coldobject.ID) bool {
	return id.Object%(1<<stream.ObjectTermShift) >= rebuiltCounters
}

// rebuilder packs found bytes into new objects.
type rebuilder struct {
	to    objstore.Store
	next  uint64 // number
	group int    // the group that the pending ranges belong to
	size  int    // approximate size of the pending ranges, in bytes

	ranges  []coldobject.Range
	moves   [][]stream.Relocation // by group
	written map[coldobject.ID]int64
}

// rebuild stores the bytes of lost and damaged objects that other objects have in new ones, and
// lets the streams refer to those.
func (p *Plan) rebuild(ctx context.Context, to objstore.Store) error {
	b := &rebuilder{
		to: to, next: (p.term+1)<<stream.ObjectTermShift + rebuiltCounters + rand.Uint64N(1<<29),
		moves: make([][]stream.Relocation, len(p.groups)), written: make(map[coldobject.ID]int64),
	}
	p.findable, p.Rebuilt = nil, 0
	err := p.findLost(ctx, func(r foundRange) error {
		p.Rebuilt += int64(r.To - r.From)
		return b.add(ctx, r)
	})
	if err == nil {
		err = b.flush(ctx)
	}
	if err != nil || len(b.written) == 0 {
		return err
	}
	for id := range b.written {
		p.objects.local[id.Key()], p.objects.copied[id.Key()] = []objstore.Store{to}, true
	}
	stream.Relocate(p.groups, b.moves, func(g int, object uint64) int64 { return b.written[coldobject.Of(uint32(g), object)] })
	return indexErr(p.groups)
}

func (b *rebuilder) add(ctx context.Context, r foundRange) error {
	if r.group != b.group || b.size >= rebuiltSize {
		if err := b.flush(ctx); err != nil {
			return err
		}
	}
	b.group, b.ranges = r.group, append(b.ranges, r.Range)
	b.size += int(r.To-r.From) + len(r.Name) + len(r.Ends)
	return nil
}

func (b *rebuilder) flush(ctx context.Context) error {
	if len(b.ranges) == 0 {
		return nil
	}
	id := coldobject.ID{Group: uint32(b.group), Object: b.next}
	object, err := coldobject.Build(nil, id, b.ranges)
	if err != nil {
		return err
	}
	if err := b.to.Put(ctx, id.Key(), object.Parts...); err != nil {
		// Do not wrap err: a missing target does not count as damage.
		return fmt.Errorf("write %s: %v", id.Key(), err)
	}
	for i, r := range b.ranges {
		move := stream.Relocation{
			Name: r.Name, ID: r.ID, From: r.From, To: r.To, Offset: object.Offsets[i], Object: id.Object,
		}
		for _, part := range r.Parts {
			move.Records += stream.CountRecords(part)
		}
		b.moves[b.group] = append(b.moves[b.group], move)
	}
	b.written[id], b.next, b.ranges, b.size = object.Size, b.next+1, nil, 0
	return nil
}
