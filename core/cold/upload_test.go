package cold_test

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold"
	"ursula/core/cold/coldobject"
	"ursula/core/objstore"
	"ursula/core/objstore/observed"
	"ursula/core/stream"
)

// distantStore takes about a second for each upload, and less for later objects, so that uploads
// end out of order.
type distantStore struct {
	objstore.Store
	fails uint64 // the number of an object, or 0
	puts  atomic.Int64
}

func (s *distantStore) Put(ctx context.Context, key string, parts ...[]byte) error {
	id, _ := coldobject.ParseKey(key)
	s.puts.Add(1)
	time.Sleep(time.Second - time.Duration(id.Object%100)*time.Microsecond)
	if id.Object == s.fails {
		return errFault
	}
	return s.Store.Put(ctx, key, parts...)
}

// fallBehind gives the world a flusher that owes eight objects, which end inside records.
func (w *world) fallBehind(t *testing.T, store *distantStore, streams, memory int) {
	w.stop()
	for i := range 115 {
		name := stream.Name(fmt.Sprint("v1/s", i%streams))
		if i < streams {
			w.create(name, string(record(i, 700)))
		} else {
			w.append(name, record(i, 700))
		}
	}
	store.Store = w.store
	w.flusher = cold.NewFlusher(cold.Options{
		Store:          store,
		Reader:         cold.NewReader(w.store, 0),
		Budget:         w.budget,
		ObjectBytes:    10_000,
		CompactedBytes: func(uint32) int { return memory },
		Manifest:       &cold.Manifest{Interval: time.Hour},
	})
	w.flusher.Claimed(w.store, testStore)
	w.flusher.Add(w.group)
	w.stop = (&node{flusher: w.flusher}).run(t)
}

func TestAFlushThatIsBehindUploadsSeveralObjectsAtATime(t *testing.T) {
	for _, c := range []struct{ streams, memory, atATime int }{{1, 1 << 20, 4}, {7, 1 << 20, 4}, {100, 1 << 20, 4}, {7, 20_000, 2}, {7, 5000, 1}} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t)
			defer func() { w.stop() }()
			w.fallBehind(t, &distantStore{}, c.streams, c.memory)
			time.Sleep(2 * time.Second)
			synctest.Wait()
			if got, want := w.group.Unflushed(), int64(80_500-2*c.atATime*10_000); got != want {
				t.Errorf("%+v: %d bytes are unflushed, not %d", c, got, want)
			}
			w.check(t, w.group.machine)
		})
	}
}

func TestObjectsAfterAFailedOneAreNeitherCommittedNorKept(t *testing.T) {
	const second = 1<<stream.ObjectTermShift | 2
	for _, step := range []string{"upload", "commit"} {
		t.Run(step, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w, store, kept := newWorld(t), &distantStore{fails: second}, 1
				defer func() { w.stop() }()
				if step == "commit" {
					store.fails, kept = 0, 2
					w.group.recommit(func(c *stream.Command) (bool, error) {
						if c.Op == stream.OpFlush && c.Flush.Object == second {
							return true, errPerhaps
						}
						return true, nil
					})
				}
				w.fallBehind(t, store, 1, 1<<20)
				time.Sleep(time.Second)
				synctest.Wait()
				if store.puts.Load() != 4 || w.group.Unflushed() != int64(80_500-kept*10_000) {
					t.Errorf("%d bytes are unflushed after %d uploads", w.group.Unflushed(), store.puts.Load())
				}
				for i := range 4 {
					if _, err := w.store.Stat(t.Context(), coldobject.Of(0, uint64(second-1+i)).Key()); (err == nil) != (i < kept) {
						t.Errorf("object %d: %v", i+1, err)
					}
				}
				time.Sleep(2 * time.Hour)
				synctest.Wait()
				w.checkPublished(t)
			})
		})
	}
}

// denying refuses to write the keys that have a prefix, as a bucket's policy can.
type denying struct {
	objstore.Conditional
	prefix atomic.Pointer[string] // nil allows all
	denied atomic.Int64
}

func (s *denying) check(key string) error {
	if prefix := s.prefix.Load(); prefix == nil || !strings.HasPrefix(key, *prefix) {
		return nil
	}
	s.denied.Add(1)
	return objstore.Unavailable(errFault)
}

func (s *denying) Put(ctx context.Context, key string, parts ...[]byte) error {
	if err := s.check(key); err != nil {
		return err
	}
	return s.Conditional.Put(ctx, key, parts...)
}

func (s *denying) Delete(ctx context.Context, key string) error {
	if err := s.check(key); err != nil {
		return err
	}
	return s.Conditional.Delete(ctx, key)
}

func (s *denying) Create(ctx context.Context, key string, parts ...[]byte) (objstore.Version, error) {
	if err := s.check(key); err != nil {
		return "", err
	}
	return s.Conditional.Create(ctx, key, parts...)
}

// The sick group has the most unflushed bytes, so it is the first choice of every flush.
func TestAGroupWhoseUploadsAreDeniedDoesNotStopTheOthers(t *testing.T) {
	for what, prefix := range map[string]string{"objects": "g00001/0", "root": "g00001/"} {
		t.Run(what, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t)
				defer func() { w.stop() }()
				store, sick := &denying{Conditional: w.store}, newOtherGroup(w.budget)
				store.prefix.Store(&prefix)
				guarded := observed.NewConditional(store, observed.Options{Breaker: true})
				never := func() bool { return false }
				go guarded.Probe(t.Context(), observed.Probes{Wanted: never, Writable: never, ReadKey: "identity.json"})
				w.restartWith(t, guarded, testInterval)
				w.flusher.Claimed(guarded, testStore)
				sick.do(stream.Command{Op: stream.OpCreate, Name: "v1/b", Data: record(1, 250_000), Expiry: stream.Forever()})
				w.flusher.Add(sick)
				// The first failures may open the breaker, which pauses all groups.
				w.load("v1/a", 10, 3*time.Minute)
				if refused, gap := w.load("v1/a", 1000, 2*time.Minute); refused > 0 || gap > testInterval+2*time.Second {
					t.Errorf("%d appends are refused, and no checkpoint is written for %v", refused, gap)
				}
				if n := store.denied.Load(); n == 0 || n > 50 {
					t.Errorf("%d writes are denied", n)
				}
				store.prefix.Store(nil)
				pass(time.Minute)
				if sick.Unflushed() != 0 {
					t.Error("the group is not flushed once that is allowed")
				}
				w.checkPublished(t)
			})
		})
	}
}
