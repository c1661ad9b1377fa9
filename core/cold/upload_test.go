package cold_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold"
	"ursula/core/cold/coldobject"
	"ursula/core/objstore"
	"ursula/core/stream"
)

// distantStore takes about a second for each upload, and less for later objects, so that uploads end out of order.
type distantStore struct {
	objstore.Store
	fails uint32 // the serial number of an object, or 0
	puts  atomic.Int64
}

func (s *distantStore) Put(ctx context.Context, key string, parts ...[]byte) error {
	id, _ := coldobject.ParseKey(key)
	s.puts.Add(1)
	time.Sleep(time.Second - time.Duration(uint32(id.Object))*time.Millisecond)
	if uint32(id.Object) == s.fails {
		return errFault
	}
	return s.Store.Put(ctx, key, parts...)
}

func withDistantStore(n *node, g *fakeGroup, fails uint32) *distantStore {
	store := &distantStore{Store: n.store, fails: fails}
	n.flusher = cold.NewFlusher(cold.Options{Store: store, Reader: n.reader, Budget: n.budget, ObjectBytes: 30_500}) // ends inside records
	n.flusher.Add(g)
	return store
}

func TestAFlusherThatIsBehindUploadsSeveralObjectsAtATime(t *testing.T) {
	for _, streams := range []int{1, 7, 100} {
		t.Run(fmt.Sprint(streams, " streams"), func(t *testing.T) {
			bubble(t, func(t *testing.T, n *node, g *fakeGroup) {
				store := withDistantStore(n, g, 0)
				fill(g, streams, 440_000)
				defer n.run(t)()
				time.Sleep(2 * time.Second)
				synctest.Wait()
				if g.Unflushed() > testWatermarks.Flush || store.puts.Load() != 8 || g.swept != 0 {
					t.Fatalf("%d bytes are unflushed after %d uploads, of which %d were useless", g.Unflushed(), store.puts.Load(), g.swept)
				}
				n.checkAll(t, g)
			})
		})
	}
}

func TestObjectsAfterAFailedOneAreNeitherCommittedNorKept(t *testing.T) {
	for _, step := range []string{"upload", "commit"} {
		t.Run(step, func(t *testing.T) {
			bubble(t, func(t *testing.T, n *node, g *fakeGroup) {
				if store := withDistantStore(n, g, 2); step == "commit" {
					store.fails = 0
					g.outcome = func(f stream.Flush) (bool, error) {
						if uint32(f.Object) == 2 {
							return true, errFault
						}
						return true, nil
					}
				}
				fill(g, 1, 440_000)
				defer n.run(t)()
				time.Sleep(time.Minute)
				if stored := len(n.objects(t)); g.Unflushed() > testWatermarks.Flush || stored != len(g.objects) || g.swept != 0 {
					t.Fatalf("%d bytes are unflushed; of %d objects %d are referenced, and %d were useless", g.Unflushed(), stored, len(g.objects), g.swept)
				}
				n.checkAll(t, g)
			})
		})
	}
}
