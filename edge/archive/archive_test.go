package archive_test

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold"
	"ursula/core/cold/coldobject"
	"ursula/core/node"
	"ursula/core/objstore"
	"ursula/core/objstore/dirstore"
	"ursula/core/objstore/observed"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/store"
	"ursula/core/store/storetest"
	"ursula/core/stream"
	"ursula/edge/archive"
)

// shared is a bucket that outlasts its node.
type shared struct{ objstore.Conditional }

// Close implements node.Objects.
func (shared) Close() {}

// written is a bucket with the checkpoints of a node that is gone.
func written(t *testing.T, write func(*node.Node)) objstore.Conditional {
	t.Helper()
	b, err := dirstore.Open(dirstore.Options{FS: faultfs.New(), Dir: "bucket"})
	if err != nil {
		t.Fatal(err)
	}
	n, err := node.Open(t.Context(), node.Options{
		FS:              faultfs.New(),
		Dir:             "data",
		Engine:          node.RaftWAL,
		Groups:          3,
		Shards:          1,
		SegmentBytes:    1 << 20,
		Watermarks:      cold.Watermarks{Flush: 32 << 10, Evict: 64 << 10, Reject: 64 << 20},
		Objects:         func() (node.Objects, error) { return shared{b}, nil },
		CheckpointEvery: 10 * time.Second,
		OnFatal:         func(err error) { t.Errorf("fatal: %v", err) },
	})
	if err != nil {
		t.Fatal(err)
	}
	write(n)
	time.Sleep(21 * time.Second)
	synctest.Wait()
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}
	return b
}

func name(i int) stream.Name { return stream.Name(fmt.Sprintf("v1/s%d", i)) }

func data(i int) []byte { return bytes.Repeat([]byte(fmt.Sprint(i, ",")), 1+i*i*700) }

func create(t *testing.T, n *node.Node, c *stream.Command) *stream.Info {
	t.Helper()
	c.Expiry = stream.Forever()
	r, err := n.Create(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	return r.Info
}

func content(t *testing.T, r store.Reader, name stream.Name, request store.ReadRequest) []byte {
	t.Helper()
	page, err := r.Read(t.Context(), name, request)
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	all, err := storetest.ReadPage(t.Context(), page)
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	return all
}

func TestStreamsAreReadWithoutTheirNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := written(t, func(n *node.Node) {
			for i := range 12 {
				create(t, n, &stream.Command{Name: name(i), Data: data(i)})
			}
			source, err := n.Head(t.Context(), name(9))
			if err != nil {
				t.Fatal(err)
			}
			create(t, n, &stream.Command{Name: "v1/fork", Fork: &stream.Fork{Source: name(9), Requested: source.At(100)}, Data: []byte("forked")})
			if err := n.Delete(t.Context(), name(9)); err != nil {
				t.Fatal(err)
			}
		})
		r, err := archive.Open(t.Context(), archive.Options{Roots: b, Objects: b})
		if err != nil {
			t.Fatal(err)
		}
		for i := range 12 {
			if i == 9 {
				continue
			}
			if got := content(t, r, name(i), store.ReadRequest{Max: 1 << 20}); !bytes.Equal(got, data(i)) {
				t.Errorf("%s has %d bytes, want %d", name(i), len(got), len(data(i)))
			}
		}
		if info, err := r.Head(t.Context(), "v1/fork"); err != nil || info.Digest == nil || info.Digest.Sum() != sha256.Sum256([]byte("forked")) {
			t.Errorf("the bucket says of the fork: %+v, %v", info, err)
		}
		if got := string(content(t, r, "v1/fork", store.ReadRequest{Max: 1 << 20})); got != string(data(9)[:100])+"forked" {
			t.Errorf("the fork has %q", got)
		}
		if _, err := r.Head(t.Context(), name(9)); !errors.Is(err, stream.ErrGone) {
			t.Errorf("the deleted source: %v", err)
		}
		if _, err := r.Head(t.Context(), "v1/none"); !errors.Is(err, stream.ErrNotFound) {
			t.Errorf("a stream that never was: %v", err)
		}
	})
}

// The first byte of any stream is three round trips away from a reader that knows nothing but whose
// bucket it is: the heartbeat with the root, the table, the bytes. The next read of the group needs
// the last two only, and a cache has the table.
func TestTheFirstByteIsNear(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := written(t, func(n *node.Node) { create(t, n, &stream.Command{Name: "v1/a", Data: data(9)}) })
		counted := observed.NewConditional(b, observed.Options{})
		r, err := archive.Open(t.Context(), archive.Options{Roots: counted, Objects: counted})
		if err != nil {
			t.Fatal(err)
		}
		for _, want := range []int64{4, 2} {
			before := counted.Stats()[observed.Get].Count
			page, err := r.Read(t.Context(), "v1/a", store.ReadRequest{Max: 1 << 20})
			if err != nil {
				t.Fatal(err)
			}
			defer page.Release()
			if err := page.Advance(t.Context()); err != nil || len(page.Parts) == 0 {
				t.Fatal(err)
			}
			if got := counted.Stats()[observed.Get].Count - before; int64(got) != want {
				t.Errorf("%d requests, want %d", got, want)
			}
		}
	})
}

// away is a bucket that does not answer.
type away struct{ objstore.Conditional }

// Get implements objstore.Store.
func (away) Get(context.Context, string, []byte, int64) (int, error) {
	return 0, objstore.ErrUnavailable
}

func TestABucketThatIsAwayHidesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := written(t, func(n *node.Node) { create(t, n, &stream.Command{Name: "v1/a", Data: data(3)}) })
		r, err := archive.Open(t.Context(), archive.Options{Roots: b, Objects: away{b}})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := r.Head(t.Context(), "v1/a"); !errors.Is(err, objstore.ErrUnavailable) {
			t.Errorf("Head: %v", err)
		}
	})
}

// partly is a bucket that does not answer for the objects of one group.
type partly struct {
	objstore.Conditional
	away string // key prefix of the unavailable objects
}

// Get implements objstore.Store.
func (p partly) Get(ctx context.Context, key string, dst []byte, offset int64) (int, error) {
	if strings.HasPrefix(key, p.away) {
		return 0, objstore.ErrUnavailable
	}
	return p.Conditional.Get(ctx, key, dst, offset)
}

// TestTheSourceOfAForkIsAway from a reader, so that another server has to answer.
func TestTheSourceOfAForkIsAway(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var group uint64
		b := written(t, func(n *node.Node) {
			source := create(t, n, &stream.Command{Name: name(9), Data: data(9)})
			fork := create(t, n, &stream.Command{Name: "v1/fork", Fork: &stream.Fork{Source: name(9), Requested: source.At(100)}})
			if group = source.ID % stream.MaxGroups; group == fork.ID%stream.MaxGroups {
				t.Fatal("both are in one group")
			}
		})
		r, err := archive.Open(t.Context(), archive.Options{Roots: b, Objects: partly{b, coldobject.Prefix(uint32(group))}})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := r.Read(t.Context(), "v1/fork", store.ReadRequest{Max: 100}); !errors.Is(err, store.ErrUnavailable) {
			t.Errorf("the error is %v", err)
		}
	})
}

// An edge drops the age of a limited page that ends below the checkpoint's tail. Such a page may
// still be extended.
func TestAPageOfAnOpenStreamDoesNotGrowIntoTheTail(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := written(t, func(n *node.Node) {
			create(t, n, &stream.Command{Name: "v1/open", Data: []byte("one append")})
			create(t, n, &stream.Command{Name: "v1/closed", Data: []byte("one append"), Close: true})
		})
		r, request := read(t, b, archive.Refuse), store.ReadRequest{Max: 3, Limited: true}
		for name, final := range map[stream.Name]bool{"v1/open": false, "v1/closed": true} {
			page, err := r.Read(t.Context(), name, request)
			if err != nil {
				t.Fatal(err)
			}
			page.Info.Age = 0
			if err := page.EndBetweenAppends(t.Context(), request); err != nil || page.Next != 10 || page.AtTail != final || page.UpToDate() != final {
				t.Errorf("%s: ends at %d, at the tail: %v, up to date: %v, %v", name, page.Next, page.AtTail, page.UpToDate(), err)
			}
			page.Release()
		}
	})
}
