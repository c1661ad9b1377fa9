package cold

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"ursula/core/cold/coldobject"
	"ursula/core/objstore"
	"ursula/core/objstore/dirstore"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/stream"
)

// flushedGroup is a state machine with the store of its objects.
type flushedGroup struct {
	t       *testing.T
	machine *stream.Machine
	store   objstore.Store
}

func newFlushedGroup(t *testing.T) *flushedGroup {
	store, err := dirstore.Open(dirstore.Options{FS: faultfs.New(), Dir: "cold"})
	if err != nil {
		t.Fatal(err)
	}
	return &flushedGroup{t, stream.NewMachine(0), store}
}

func (g *flushedGroup) apply(c stream.Command) {
	c.Now = 1
	if r, _ := g.machine.Apply(&c, nil); r.Err != nil {
		g.t.Fatal(r.Err)
	}
}

// flush adds a byte to each stream, which it creates if necessary, and stores them in an object.
func (g *flushedGroup) flush(object uint64, names ...stream.Name) {
	for _, name := range names {
		g.apply(stream.Command{Op: stream.OpCreate, Name: name, ContentType: "text/plain", Expiry: stream.Forever()})
		g.apply(stream.Command{Op: stream.OpAppend, Name: name, ContentType: "text/plain", Data: []byte("x")})
	}
	id := coldobject.ID{Object: object}
	o, command, err := new(uploader).pack(g.t.Context(), id, rangesOf(g.machine.FlushCandidates(1<<20)))
	if err = errors.Join(err, g.store.Put(g.t.Context(), id.Key(), o.Parts...)); err != nil {
		g.t.Fatal(err)
	}
	g.apply(stream.Command{Op: stream.OpFlush, Flush: &command})
}

func numberedNames(n int) (names []stream.Name) {
	for i := range n {
		names = append(names, stream.Name(fmt.Sprint("v1/idle", i)))
	}
	return names
}

func TestCompactionFindsAnObjectsStreamsWithoutAScan(t *testing.T) {
	g := newFlushedGroup(t)
	g.flush(1, "v1/c", "v1/a", "v1/deleted", "v1/replaced")
	g.apply(stream.Command{Op: stream.OpDelete, Name: "v1/deleted"})
	g.apply(stream.Command{Op: stream.OpDelete, Name: "v1/replaced"})
	g.flush(2, "v1/b", "v1/replaced")
	g.flush(3, "v1/c")
	g.flush(4, numberedNames(3*streamsPerIndex+200)...)
	state := g.machine.Freeze()
	defer state.Release()
	read := indexesOf(t.Context(), source{g.store, 0}, state)
	instead := func(object uint64) func(uint64) (*coldobject.Index, error) {
		return func(uint64) (*coldobject.Index, error) { return read(object) }
	}
	errOutage := errors.New("outage")
	for what, c := range map[string]struct {
		objects map[uint64]bool
		index   func(uint64) (*coldobject.Index, error)
		want    []stream.Name
		err     error
	}{
		"one object":          {map[uint64]bool{1: true}, read, []stream.Name{"v1/a", "v1/c"}, nil},
		"three objects":       {map[uint64]bool{1: true, 2: true, 3: true}, read, []stream.Name{"v1/a", "v1/b", "v1/c", "v1/replaced"}, nil},
		"no index":            {map[uint64]bool{1: true}, func(uint64) (*coldobject.Index, error) { return nil, errOutage }, nil, errOutage},
		"a differing index":   {map[uint64]bool{1: true}, instead(2), nil, coldobject.ErrNoRange},
		"an incomplete index": {map[uint64]bool{1: true}, instead(3), []stream.Name{"v1/c"}, nil},
	} {
		var got []stream.Name
		v := indexedView{Snapshot: state, index: c.index}
		v.EachFlushedTo(c.objects, func(s *stream.Flushed) bool {
			got = append(got, s.Name)
			return true
		})
		if !slices.Equal(got, c.want) {
			t.Errorf("with %s, a plan visits %d streams, not %v", what, len(got), c.want)
		}
		bad, named := errors.AsType[*unreadable](v.err())
		if !errors.Is(v.err(), c.err) || c.err != nil && (!named || bad.object != 1) {
			t.Errorf("with %s, the error is %#v, not %v for object 1", what, v.err(), c.err)
		}
	}
}

func TestSearchForJoinsPausesByItsLength(t *testing.T) {
	const streams = 2 * joinBatch
	g := newFlushedGroup(t)
	for object := range uint64(stream.FewRanges + 1) {
		g.flush(1+object, numberedNames(streams)...)
	}
	state := g.machine.Freeze()
	defer state.Release()
	for what, c := range map[string]struct {
		noJoins       bool
		room, visited int
		pause         time.Duration
	}{
		"a whole search": {false, streams + 1, streams, 2 * joinPause},
		"a full plan":    {false, joinBatch + 1, joinBatch + 1, 0},
		"a pause":        {true, streams + 1, 0, 0},
	} {
		v, visited := indexedView{Snapshot: state, noJoins: c.noJoins}, 0
		v.EachFragmented(func(*stream.Flushed) bool {
			visited++
			return visited < c.room
		})
		if visited != c.visited || v.pause() != c.pause {
			t.Errorf("%s visits %d streams and pauses for %v, not %d and %v", what, visited, v.pause(), c.visited, c.pause)
		}
	}
}
