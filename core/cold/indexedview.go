package cold

import (
	"context"
	"maps"
	"slices"

	"ursula/core/cold/coldobject"
	"ursula/core/objstore"
	"ursula/core/stream"
)

// A scan visits about this many streams in the time that reading an object's index, or looking up a stream, takes.
const (
	streamsPerIndex  = 10_000
	streamsPerLookup = 16
)

// indexedView is the compaction.View of a group's state. In a large group, it finds the streams of an object in that
// object's index. A scan would read all streams for each compacted object.
type indexedView struct {
	*stream.Snapshot
	index func(object uint64) (*coldobject.Index, error)
}

// indexesOf returns a function for indexedView.index.
func indexesOf(ctx context.Context, from source, state *stream.Snapshot) func(uint64) (*coldobject.Index, error) {
	return func(object uint64) (*coldobject.Index, error) {
		return from.index(objstore.ReadOnce(ctx), object, state.ObjectSize(object))
	}
}

// EachFlushedTo implements compaction.View.
func (v indexedView) EachFlushedTo(objects map[uint64]bool, visit func(*stream.Flushed) bool) {
	found, ok := v.lookUp(objects)
	if !ok {
		v.Snapshot.EachFlushedTo(objects, visit)
		return
	}
	for _, s := range found {
		if !visit(s) {
			return
		}
	}
}

// lookUp returns the streams that have ranges in the given objects, in name order. ok is false if a scan is cheaper, or if
// the objects' indexes do not lead to all ranges that the state counts.
func (v indexedView) lookUp(objects map[uint64]bool) (found []*stream.Flushed, ok bool) {
	ranges := 0
	for object := range objects {
		ranges += v.LiveIn(object).Ranges
	}
	if v.Streams() < len(objects)*streamsPerIndex+ranges*streamsPerLookup {
		return nil, false
	}
	var names []stream.Name
	for _, object := range slices.Sorted(maps.Keys(objects)) {
		index, err := v.index(object)
		if err != nil {
			return nil, false // the copy meets the same error, and handles it
		}
		for _, e := range index.Entries() {
			names = append(names, e.Name)
		}
	}
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		s := v.Flushed(name)
		if s == nil {
			continue
		}
		before := ranges
		for _, e := range s.Extents {
			if objects[e.Object] {
				ranges--
			}
		}
		if ranges < before {
			found = append(found, s)
		}
	}
	return found, ranges == 0
}
