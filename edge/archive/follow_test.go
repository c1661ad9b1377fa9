package archive_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold"
	"ursula/core/cold/manifest"
	"ursula/core/node"
	"ursula/core/objstore"
	"ursula/core/objstore/blockcache"
	"ursula/core/restore"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/store"
	"ursula/core/store/storetest"
	"ursula/core/stream"
	"ursula/edge/archive"
)

// A reader with a cache, as in a Lambda function, sees a name's new stream after each restore.
func TestACachingReaderFollowsRestores(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, b := living(t, time.Second)
		settle := func() { time.Sleep(3 * manifest.HeartbeatEvery) }
		settle()
		cache, err := blockcache.Open(b, blockcache.Options{Memory: 4 << 20})
		if err != nil {
			t.Fatal(err)
		}
		defer cache.Close()
		r, err := archive.Open(t.Context(), archive.Options{Roots: b, Objects: cache})
		if err != nil {
			t.Fatal(err)
		}
		for _, text := range []string{"first", "other", "third"} {
			create(t, n, &stream.Command{Name: "v1/a", Data: []byte(text), Close: true})
			settle()
			if got := content(t, r, "v1/a", store.ReadRequest{Max: stream.MaxOffset}); string(got) != text {
				t.Errorf("got %q, want %q", got, text)
			}
			stop(t, n)
			time.Sleep(2 * time.Minute)
			n = restoredNode(t, b)
			if err := n.Delete(t.Context(), "v1/a"); err != nil {
				t.Fatal(err)
			}
		}
		stop(t, n)
	})
}

// A page whose object is gone looks its stream up again. After a restore, the same positions may
// hold other bytes.
func TestAPageDoesNotContinueInARestoredStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, b := living(t, time.Second)
		create(t, n, &stream.Command{Name: "v1/a", Data: []byte("text")})
		time.Sleep(3 * manifest.HeartbeatEvery)
		objects := &missingObjects{Store: b}
		r, err := archive.Open(t.Context(), archive.Options{Roots: b, Objects: objects})
		if err != nil {
			t.Fatal(err)
		}
		page, err := r.Read(t.Context(), "v1/a", store.ReadRequest{Max: stream.MaxOffset})
		if err != nil {
			t.Fatal(err)
		}
		stop(t, n)
		time.Sleep(2 * time.Minute)
		n = restoredNode(t, b)
		defer stop(t, n)
		time.Sleep(3 * manifest.HeartbeatEvery)
		objects.reads = 2 // both attempts with the known entry
		if got, err := storetest.ReadPage(t.Context(), page); !errors.Is(err, store.ErrUnavailable) {
			t.Errorf("read %q, %v", got, err)
		}
	})
}

// missingObjects finds no object for a number of reads.
type missingObjects struct {
	objstore.Store
	reads int
}

// Get implements objstore.Store.
func (m *missingObjects) Get(ctx context.Context, key string, dst []byte, offset int64) (int, error) {
	if m.reads > 0 {
		m.reads--
		return 0, objstore.ErrNotFound
	}
	return m.Store.Get(ctx, key, dst, offset)
}

func restoredNode(t *testing.T, b objstore.Conditional) *node.Node {
	t.Helper()
	o := node.Options{
		FS:              faultfs.New(),
		Dir:             "data",
		Engine:          node.RaftWAL,
		Shards:          1,
		SegmentBytes:    1 << 20,
		Watermarks:      cold.Watermarks{Flush: 32 << 20, Evict: 48 << 20, Reject: 64 << 20},
		Objects:         func() (node.Objects, error) { return shared{b}, nil },
		CheckpointEvery: time.Second,
		OnFatal:         func(err error) { t.Errorf("fatal: %v", err) },
	}
	if _, err := restore.Restore(t.Context(), b, restore.Options{Node: o}); err != nil {
		t.Fatal(err)
	}
	n, err := node.Open(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	return n
}

func TestAReaderFollowsOnlyAChildOfItsStore(t *testing.T) {
	for _, child := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			n, b := living(t, time.Second)
			create(t, n, &stream.Command{Name: "v1/a", Data: []byte("text")})
			time.Sleep(3 * manifest.HeartbeatEvery)
			stop(t, n)
			r, old := read(t, b, archive.Refuse), identity(t, b)
			if _, err := r.Head(t.Context(), "v1/a"); err != nil {
				t.Fatal(err)
			}
			time.Sleep(2 * archive.StaleAfter)
			next, want := old, store.ErrUnavailable
			if next.Store = "next"; child {
				next.Parent, want = old.Store, stream.ErrNotFound
			}
			replaceStore(t, b, next)
			if _, err := r.Head(t.Context(), "v1/a"); !errors.Is(err, want) {
				t.Errorf("child %v: %v, want %v", child, err, want)
			}
		})
	}
}

// replaceStore empties the object store, and gives it the manifest of a cluster without streams.
func replaceStore(t *testing.T, b objstore.Conditional, id manifest.StoreIdentity) {
	t.Helper()
	var errs []error
	for object, err := range b.List(t.Context(), "") {
		errs = append(errs, err, b.Delete(t.Context(), object.Key))
	}
	errs = append(errs, manifest.Claim(t.Context(), b, id))
	status := make([]manifest.GroupStatus, id.Groups)
	for group := range status {
		_, err := manifest.NewWriter(b, id, uint32(group)).Claim(t.Context(), 1)
		errs, status[group].Term = append(errs, err), 1
	}
	errs = append(errs, manifest.NewHeartbeatWriter(b, id).Write(t.Context(), 1, status, time.Now()))
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}
