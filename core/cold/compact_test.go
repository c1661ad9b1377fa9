package cold_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold/coldobject"
	"ursula/core/objstore"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/stream"
	"ursula/integration/lib/testtier"
)

// places returns how many ranges a stream has in the cold store, and in how many objects all
// streams are.
func (w *world) places(name stream.Name) (ranges, objects int) {
	state := w.group.Freeze()
	all := map[uint64]bool{}
	state.EachObject(func(object uint64, _ stream.Live) { all[object] = true })
	state.EachFlushedTo(all, func(s *stream.Flushed) bool {
		if s.Name == name {
			ranges = len(s.Extents)
		}
		return true
	})
	w.group.view(func(m *stream.Machine) { objects = len(m.Objects()) })
	return ranges, objects
}

func TestPiecesComeTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		defer func() { w.stop() }()
		w.create("v1/a", "begin")
		for i := range 100 {
			w.append("v1/a", record(i, 100))
			time.Sleep(testInterval + 1)
		}
		time.Sleep(3 * time.Hour)
		synctest.Wait()
		if ranges, objects := w.places("v1/a"); ranges > 4 || objects > 4 {
			t.Errorf("%d ranges in %d objects", ranges, objects)
		}
		if s := w.flusher.Stats(); s.StreamBytes+s.CompactedBytes > 3*s.StreamBytes || s.Compactions == 0 {
			t.Errorf("uploaded for %d bytes: %+v", s.StreamBytes, s)
		}
		w.checkPublished(t)
		w.checkNothingIsLeft(t)
	})
}

// A group flushes no object while a compaction of it has a number and is not committed: the state
// would refuse the one of the two that comes later with a smaller number.
func TestFlushesWaitForTheirTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		defer func() { w.stop() }()
		w.pause.Store(int64(testInterval / 3))
		last := uint64(0)
		w.group.recommit(func(c *stream.Command) (bool, error) {
			if c.Flush != nil && c.Flush.Object <= last {
				t.Errorf("%x is committed after %x", c.Flush.Object, last)
			} else if c.Flush != nil {
				last = c.Flush.Object
			}
			return true, nil
		})
		w.create("v1/a", "begin")
		for i := range 500 {
			w.append("v1/a", record(i, 9_000))
			time.Sleep(3 * time.Second)
		}
		w.pause.Store(0)
		time.Sleep(3 * time.Hour)
		synctest.Wait()
		if s := w.flusher.Stats(); s.Compactions == 0 || int(s.StreamBytes) != len(w.written["v1/a"].data) {
			t.Errorf("%d bytes were flushed more than once, or nothing was compacted: %+v", len(w.written["v1/a"].data), s)
		}
		w.checkPublished(t)
		w.checkNothingIsLeft(t)
	})
}

// holds returns the names of streams in an object.
func (w *world) holds(t tester, object objstore.Object) (names []stream.Name) {
	t.Helper()
	id, _ := coldobject.ParseKey(object.Key)
	index, err := coldobject.ReadIndex(t.Context(), objstore.Source{Store: w.store, Key: object.Key}, id, object.Size)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range index.Entries() {
		names = append(names, e.Name)
	}
	return names
}

// The bytes of deleted streams leave the object store within a week, also those that lie beside the
// manifest's tables in a group that does not change any more.
func TestBytesOfDeletedStreamsLeave(t *testing.T) {
	testtier.Slow(t)
	for _, pause := range []time.Duration{0, testInterval / 3, testInterval} {
		testDeletedStreams(t, pause)
	}
}

func testDeletedStreams(t *testing.T, pause time.Duration) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		defer func() { w.stop() }()
		for i := range 40 {
			w.create(stream.Name(fmt.Sprintf("v1/kept%d", i)), "begin")
			w.create(stream.Name(fmt.Sprintf("v1/gone%d", i)), "begin")
			time.Sleep(pause)
		}
		time.Sleep(testInterval + 1)
		for i := range 40 {
			w.delete(stream.Name(fmt.Sprintf("v1/gone%d", i)))
			time.Sleep(pause)
		}
		time.Sleep(7 * 24 * time.Hour)
		synctest.Wait()
		for object, err := range w.store.List(t.Context(), coldobject.Prefix(w.group.id)) {
			if err != nil || !strings.HasSuffix(object.Key, ".cold") {
				continue
			}
			for _, name := range w.holds(t, object) {
				if strings.HasPrefix(string(name), "v1/gone") {
					t.Errorf("with pauses of %v %s has bytes of %s", pause, object.Key, name)
				}
			}
		}
		w.checkPublished(t)
		w.checkNothingIsLeft(t)
	})
}

// An object that is damaged, or missing, keeps nobody from compacting the others.
func TestCompactionGoesOnWithoutLostObjects(t *testing.T) {
	testtier.Slow(t)
	testCompactionWithout(t, func(w *world, key string) error { return w.store.Delete(context.Background(), key) })
}

func TestCompactionGoesOnWithoutAnObjectThatIsRefused(t *testing.T) {
	testCompactionWithout(t, func(w *world, key string) error {
		w.disk.Inject(faultfs.Rule{Op: faultfs.OpRead, Match: key, Err: errFault})
		return nil
	})
}

func testCompactionWithout(t *testing.T, lose func(w *world, key string) error) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		defer func() { w.stop() }()
		for i := range 5 {
			w.append("v1/a", record(i, 100))
			w.create("v1/a", "begin")
			time.Sleep(testInterval + 1)
		}
		synctest.Wait()
		var lost uint64
		w.group.view(func(m *stream.Machine) { lost = m.Objects()[1] })
		if err := lose(w, coldobject.ID{Group: w.group.id, Object: lost}.Key()); err != nil {
			t.Fatal(err)
		}
		for i := range 100 {
			w.append("v1/a", record(i, 100))
			time.Sleep(testInterval + 1)
		}
		time.Sleep(3 * time.Hour)
		synctest.Wait()
		if ranges, objects := w.places("v1/a"); ranges > 4 || objects > 4 {
			t.Errorf("%d ranges in %d objects", ranges, objects)
		}
	})
}
