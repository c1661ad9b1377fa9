package restore_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold/manifest"
	"ursula/core/node"
	"ursula/core/node/buckets"
	"ursula/core/objstore"
	"ursula/core/restore"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/store/namespace"
	"ursula/core/stream"
)

// between is a store that calls next after the next checkpoint of group 0, and before those of the
// others. It refuses later roots of group 0.
type between struct {
	shared
	next   atomic.Pointer[func()]
	called atomic.Bool
}

func (b *between) Replace(ctx context.Context, key string, old objstore.Version, parts ...[]byte) (objstore.Version, error) {
	first := strings.HasPrefix(key, "g00000/")
	if first && b.called.Load() {
		return "", errors.New("refused")
	}
	v, err := b.shared.Replace(ctx, key, old, parts...)
	if first {
		if next := b.next.Swap(nil); next != nil {
			b.called.Store(true)
			(*next)()
		}
	}
	return v, err
}

// Group 0, which knows the buckets, may have an older checkpoint than others. A bucket with streams
// is back, and no stream is made in one that is not.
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
		time.Sleep(21 * time.Second) // for a checkpoint of group 0, and then one of the others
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

// A change of a bucket is in the store long before the next regular checkpoint, also if it follows
// another one at once.
func TestARestoreHasRecentChangesOfBuckets(t *testing.T) {
	risky := namespace.Settings{PublicRead: true, KeepBytes: 1}
	for name, change := range map[string]func(context.Context, buckets.Service) error{
		"configured": func(ctx context.Context, b buckets.Service) error {
			_, err := b.Configure(ctx, "room", []byte(`{"public_read":false,"keep_bytes":null}`))
			return err
		},
		"recreated": func(ctx context.Context, b buckets.Service) error {
			return errors.Join(b.Delete(ctx, "room"), b.Create(ctx, "room", namespace.Settings{}))
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newShared(t)
				o := s.options(t, faultfs.New())
				o.CheckpointEvery = time.Minute
				n := open(t, o)
				err := n.Buckets().Create(t.Context(), "room", risky)
				time.Sleep(o.CheckpointEvery + 10*time.Second)
				err = errors.Join(err, n.Buckets().Create(t.Context(), "other", risky))
				time.Sleep(time.Second)
				err = errors.Join(err, change(t.Context(), n.Buckets()))
				time.Sleep(5 * time.Second)
				if err = errors.Join(err, n.Close()); err != nil {
					t.Fatal(err)
				}

				o = s.options(t, faultfs.New())
				report, err := restore.Restore(t.Context(), s, restore.Options{Node: o})
				if err != nil {
					t.Fatal(err)
				}
				if got, want := report.Settings, []string{"other"}; !slices.Equal(got.Public, want) || !slices.Equal(got.Deleting, want) {
					t.Errorf("reported %+v", got)
				}
				n = open(t, o)
				defer func() { _ = n.Close() }()
				if b, err := n.Buckets().Get(t.Context(), "room"); err != nil || b.Settings != (namespace.Settings{}) {
					t.Errorf("restored %+v, %v", b, err)
				}
			})
		})
	}
}

// countedRoots is a store that counts the writes of roots.
type countedRoots struct {
	shared
	written atomic.Int64
}

func (c *countedRoots) Replace(ctx context.Context, key string, old objstore.Version, parts ...[]byte) (objstore.Version, error) {
	if _, root := manifest.ParseRootKey(key); root {
		c.written.Add(1)
	}
	return c.shared.Replace(ctx, key, old, parts...)
}

func TestChangesOfBucketsShareCheckpoints(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &countedRoots{shared: newShared(t)}
		o := s.options(t, faultfs.New())
		o.Groups, o.CheckpointEvery, o.Objects = 1, time.Hour, func() (node.Objects, error) { return s, nil }
		n := open(t, o)
		defer func() { _ = n.Close() }()
		create(t, n, 0)
		time.Sleep(11 * time.Second)
		s.written.Store(0)
		for i := range 40 { // for 12 s
			if _, err := n.Buckets().Configure(t.Context(), stream.DefaultBucket, fmt.Appendf(nil, `{"max_streams":%d}`, i+1)); err != nil {
				t.Fatal(err)
			}
			time.Sleep(300 * time.Millisecond)
		}
		for range 60 { // appends cause none
			add(t, n, 0, "x")
			time.Sleep(time.Second)
		}
		if got := s.written.Load(); got != 4 {
			t.Errorf("%d checkpoints, want one at once, and one after 5, 10 and 15 s", got)
		}
	})
}
