package restore_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/node"
	"ursula/core/node/restore"
	"ursula/core/objstore"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/store/namespace"
	"ursula/core/stream"
)

// between is a store that calls next after the next checkpoint of group 0, and before those of the others.
type between struct {
	shared
	next atomic.Pointer[func()]
}

func (b *between) Replace(ctx context.Context, key string, old objstore.Version, parts ...[]byte) (objstore.Version, error) {
	v, err := b.shared.Replace(ctx, key, old, parts...)
	if strings.HasPrefix(key, "g00000/") {
		if next := b.next.Swap(nil); next != nil {
			(*next)()
		}
	}
	return v, err
}

// Group 0, which knows the buckets, may have an older checkpoint than others. A bucket with streams is back, and no stream is made in one
// that is not.
func TestBucketsThatTheLastCheckpointLacks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &between{shared: newShared(t)}
		o := s.options(t, faultfs.New())
		o.Objects = func() (node.Objects, error) { return s, nil }
		n := open(t, o)
		create := func(bucket, path string) error {
			_, err := n.Create(t.Context(), &stream.Command{Name: stream.Name(bucket + "/" + path), Data: []byte("x"), Expiry: stream.Forever()})
			return err
		}
		fill := func(bucket string) {
			err := n.Buckets().Create(t.Context(), bucket, namespace.Settings{})
			for i := range 9 {
				err = errors.Join(err, create(bucket, fmt.Sprint(i)))
			}
			if err != nil {
				t.Error(err)
			}
		}
		time.Sleep(11 * time.Second)
		fill("known")
		s.next.Store(new(func() {
			fill("full")
			fill("empty")
			for i := range 9 {
				if err := n.Delete(t.Context(), stream.Name(fmt.Sprint("empty/", i))); err != nil {
					t.Error(err)
				}
			}
		}))
		time.Sleep(11 * time.Second)
		if err := n.Close(); err != nil || s.next.Load() != nil {
			t.Fatal("no checkpoint", err)
		}

		disk := faultfs.New()
		if _, err := restore.Restore(t.Context(), s.shared, restore.Options{Node: s.options(t, disk)}); err != nil {
			t.Fatal(err)
		}
		n = open(t, s.options(t, disk))
		defer func() { _ = n.Close() }()
		for bucket, want := range map[string]error{"known": nil, "full": nil, "empty": stream.ErrNoBucket} {
			if _, err := n.Buckets().Get(t.Context(), bucket); !errors.Is(err, want) {
				t.Errorf("%s: %v", bucket, err)
			}
			for i := range 9 {
				if err := create(bucket, fmt.Sprint("new", i)); !errors.Is(err, want) {
					t.Errorf("new%d in %s: %v", i, bucket, err)
				}
			}
		}
		fill("empty")
		if u, err := n.Buckets().Usage(t.Context(), "empty"); err != nil || u.Appends != 9 {
			t.Errorf("a new bucket has %+v, %v", u, err)
		}
	})
}
