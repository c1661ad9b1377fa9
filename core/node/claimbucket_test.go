package node

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold/manifest"
	"ursula/core/objstore"
	"ursula/core/objstore/dirstore"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/stream"
	"ursula/core/stream/slot"
	"ursula/integration/lib/testtier"
)

// shared is an object store that outlasts its nodes, as S3 does.
type shared struct{ objstore.Conditional }

// Close implements Objects.
func (shared) Close() {}

func newShared(t *testing.T, disk *faultfs.FS) shared {
	t.Helper()
	b, err := dirstore.Open(dirstore.Options{FS: disk, Dir: "bucket"})
	if err != nil {
		t.Fatal(err)
	}
	return shared{b}
}

// in lets a node keep its cold objects, and checkpoints, in a shared store.
func (s shared) in(o Options) Options {
	o.Objects = func() (Objects, error) { return s, nil }
	o.CheckpointEvery = 10 * time.Second
	return o
}

// some are names of streams in all groups.
func some() (names []stream.Name) {
	for i := range 20 {
		names = append(names, stream.Name(fmt.Sprintf("v1/s%d", i)))
	}
	return names
}

func writeSome(t *testing.T, n *Node) {
	t.Helper()
	for i, name := range some() {
		mustCreate(t, n, creation(name, octets))
		mustAppend(t, n, addition(name, octets, filler(i, 3000)))
	}
}

func checkSome(t *testing.T, n *Node) {
	t.Helper()
	for i, name := range some() {
		if got, err := readAll(t.Context(), n, name, 1<<20); err != nil || !bytes.Equal(got, filler(i, 3000)) {
			t.Errorf("%s has %d bytes, %v", name, len(got), err)
		}
	}
}

func TestTheBucketDescribesTheNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShared(t, faultfs.New())
		disk := faultfs.New()
		n := open(t, s.in(small(t, disk, RaftWAL)))
		writeSome(t, n)
		time.Sleep(11 * time.Second)
		synctest.Wait()
		closeNode(t, n)
		n = open(t, s.in(small(t, disk, RaftWAL))) // the bucket knows it again
		defer closeNode(t, n)
		settled()
		checkSome(t, n)
		reader := manifest.NewReader(s, s, manifest.StoreIdentity{Groups: n.Groups()})
		for _, name := range some() {
			if _, _, err := reader.Lookup(t.Context(), n.groups.GroupOf(name), slot.Of(name.Affinity(), uint32(n.Groups())), string(name)); err != nil {
				t.Error(err)
			}
		}
	})
}

// Readers of an older root need its objects for some time.
func TestWhatACheckpointNeedsNoMoreStaysForAnHour(t *testing.T) {
	testtier.Large(t)
	synctest.Test(t, func(t *testing.T) {
		s := newShared(t, faultfs.New())
		n := open(t, s.in(small(t, faultfs.New(), RaftWAL)))
		defer closeNode(t, n)
		writeSome(t, n)
		keys := map[string]bool{}
		for range 30 { // tables replace others
			time.Sleep(11 * time.Second)
			synctest.Wait()
			now := s.keys(t)
			for key := range keys {
				if !now[key] {
					t.Fatalf("%s is gone", key)
				}
			}
			keys = now
			mustAppend(t, n, addition(some()[0], octets, []byte{'.'}))
		}
		time.Sleep(2 * time.Hour)
		synctest.Wait()
		if left := len(s.keys(t)); left >= len(keys) {
			t.Errorf("%d objects were %d hours before", left, len(keys))
		}
	})
}

func (s shared) keys(t *testing.T) map[string]bool {
	t.Helper()
	keys := map[string]bool{}
	for object, err := range s.List(t.Context(), "") {
		if err != nil {
			t.Fatal(err)
		}
		keys[object.Key] = true
	}
	return keys
}

// Two stores in one bucket would read each other's bytes.
func TestTheBucketOfAnotherStoreIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShared(t, faultfs.New())
		first := open(t, s.in(small(t, faultfs.New(), RaftWAL)))
		defer closeNode(t, first)
		settled()
		o := s.in(small(t, faultfs.New(), RaftWAL))
		var fatal atomic.Value
		o.OnFatal = func(err error) { fatal.Store(err) }
		second := open(t, o)
		defer closeNode(t, second)
		settled()
		if err, _ := fatal.Load().(error); !errors.Is(err, manifest.ErrForeign) || !strings.Contains(err.Error(), "--cold") {
			t.Errorf("the second store goes on: %v", err)
		}
	})
}

// A node starts and serves without its bucket, and claims it when it answers.
func TestABucketThatComesLater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		away := faultfs.New()
		s := newShared(t, away)
		away.Inject(faultfs.Rule{Op: faultfs.OpWrite, Err: errors.New("away")})
		n := open(t, s.in(small(t, faultfs.New(), RaftWAL)))
		defer closeNode(t, n)
		writeSome(t, n)
		settled()
		if _, err := manifest.ReadIdentity(t.Context(), s); !errors.Is(err, objstore.ErrNotFound) {
			t.Fatalf("identity: %v", err)
		}
		away.ClearRules()
		time.Sleep(time.Minute)
		synctest.Wait()
		if _, err := manifest.ReadRoot(t.Context(), s, 0); err != nil {
			t.Error(err)
		}
		checkSome(t, n)
	})
}
