package cold

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"ursula/core/base/pacer"
	"ursula/core/cold/coldobject"
	"ursula/core/objstore"
	"ursula/core/stream"
)

// A scan visits about this many streams in the CPU time that reading an object's index, or looking
// up a stream, takes.
const (
	streamsPerIndex  = 1000
	streamsPerLookup = 16
)

// A search for ranges to join pauses the next one for joinPause for each full joinBatch of streams
// that it has visited. The searches then take about a thousandth of a core.
const (
	joinBatch = 1000
	joinPause = 20 * time.Second
)

// indexedView is the compaction.View of a group's state, for one plan. In a large group, it finds
// the streams of an object in that object's index. A scan would read all streams for each plan.
type indexedView struct {
	*stream.Snapshot
	index   func(object uint64) (*coldobject.Index, error)
	job     *pacer.Job
	noJoins bool // EachFragmented visits nothing

	failed     error // an *unreadable, if EachFlushedTo has visited nothing because of that object
	fragmented int   // number of streams that EachFragmented has visited, if it reached the end
}

// indexesOf returns a function for indexedView.index.
func indexesOf(ctx context.Context, from source, state *stream.Snapshot) func(uint64) (*coldobject.Index, error) {
	return func(object uint64) (*coldobject.Index, error) {
		return from.index(objstore.ReadOnce(ctx), object, state.ObjectSize(object))
	}
}

// err returns the reason why the plan is invalid, or nil. A damaged stream index comes first,
// because it makes intact objects look wrong.
func (v *indexedView) err() error { return cmp.Or(v.Err(), v.failed) }

// pause returns how long the group's next plans should not search for ranges to join.
func (v *indexedView) pause() time.Duration {
	return min(time.Duration(v.fragmented/joinBatch)*joinPause, idlePlanInterval)
}

// EachFragmented implements compaction.View.
func (v *indexedView) EachFragmented(visit func(*stream.Flushed) bool) {
	if v.noJoins {
		return
	}
	v.Snapshot.EachFragmented(func(s *stream.Flushed) bool {
		v.job.Yield()
		v.fragmented++
		if !visit(s) {
			v.fragmented = 0 // the plan is full, so the next one has work too
			return false
		}
		return true
	})
}

// EachFlushedTo implements compaction.View. It scans the group only if that is cheaper.
func (v *indexedView) EachFlushedTo(objects map[uint64]bool, visit func(*stream.Flushed) bool) {
	left, cost := make(map[uint64]int, len(objects)), 0
	for object := range objects {
		left[object] = v.LiveIn(object).Ranges
		cost += streamsPerIndex + left[object]*streamsPerLookup
	}
	if v.Streams() < cost {
		v.Snapshot.EachFlushedTo(objects, func(s *stream.Flushed) bool {
			v.job.Yield()
			return visit(s)
		})
		return
	}
	found := make(map[stream.Name]*stream.Flushed)
	for _, object := range slices.Sorted(maps.Keys(objects)) {
		// A scan would not help: no range can be copied without its entry in the object's index.
		if err := v.lookUp(object, left, found); err != nil {
			v.failed = &unreadable{object, err}
			return
		}
	}
	for _, name := range slices.Sorted(maps.Keys(found)) {
		if !visit(found[name]) {
			return
		}
	}
}

// lookUp adds the streams with ranges in an object to found. left has the number of ranges in each
// object of the plan that no stream in found has.
func (v *indexedView) lookUp(object uint64, left map[uint64]int, found map[stream.Name]*stream.Flushed) error {
	if left[object] == 0 {
		return nil
	}
	index, err := v.index(object)
	if err != nil {
		return err
	}
	for _, e := range index.Entries() {
		if found[e.Name] != nil {
			continue
		}
		v.job.Yield()
		s := v.Flushed(e.Name)
		if s == nil {
			continue
		}
		for _, extent := range s.Extents {
			if _, planned := left[extent.Object]; planned {
				left[extent.Object]--
				found[s.Name] = s
			}
		}
		if left[object] == 0 {
			return nil
		}
	}
	if left[object] == v.LiveIn(object).Ranges { // otherwise the others are copied out first
		return fmt.Errorf("%w: the index of object %x lacks %d ranges", coldobject.ErrNoRange, object, left[object])
	}
	return nil
}
