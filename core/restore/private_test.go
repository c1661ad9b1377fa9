package restore_test

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold/manifest"
	"ursula/core/node"
	"ursula/core/restore"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/store/namespace"
	"ursula/core/stream"
)

// madePrivate returns a store whose backup "before" has five public buckets. In its backup "after"
// and its checkpoints, only "open" is public, and a successor of "replaced".
func madePrivate(t *testing.T) shared {
	t.Helper()
	ctx, s := t.Context(), newShared(t)
	n := open(t, s.options(t, faultfs.New()))
	buckets := n.Buckets()
	_, err := buckets.Configure(ctx, stream.DefaultBucket, []byte(`{"public_read":true}`))
	for _, name := range []string{"open", "closed", "deleted", "replaced"} {
		err = errors.Join(err, buckets.Create(ctx, name, namespace.Settings{PublicRead: true, MaxStreams: 7}))
	}
	backUp(t, n, "before")
	for _, name := range []string{"closed", stream.DefaultBucket} {
		_, failed := buckets.Configure(ctx, name, []byte(`{"public_read":false,"max_streams":8}`))
		err = errors.Join(err, failed)
	}
	err = errors.Join(err, buckets.Delete(ctx, "deleted"), buckets.Delete(ctx, "replaced"))
	time.Sleep(time.Second)
	err = errors.Join(err, buckets.Create(ctx, "replaced", namespace.Settings{PublicRead: true}))
	backUp(t, n, "after")
	if err := errors.Join(err, n.Close()); err != nil {
		t.Fatal(err)
	}
	return s
}

func TestARestoreOpensNoBucketThatIsKnownToBePrivate(t *testing.T) {
	copyOf := func(t *testing.T, s shared, backups ...string) shared {
		copies := newShared(t)
		for _, name := range backups {
			if _, err := restore.CopyBackup(t.Context(), s, copies, name); err != nil {
				t.Fatal(err)
			}
		}
		return copies
	}
	retire := func(t *testing.T, s shared) {
		if _, err := restore.Retire(t.Context(), s, nil); err != nil {
			t.Fatal(err)
		}
	}
	// replace runs a new cluster in a store, which is empty or else restored from another store.
	replace := func(t *testing.T, s shared, from *shared, change func(*node.Node)) {
		o := restore.Options{To: s, Node: s.options(t, faultfs.New()), Force: true}
		if from != nil {
			if _, err := restore.Restore(t.Context(), *from, o); err != nil {
				t.Fatal(err)
			}
		}
		n := open(t, o.Node)
		change(n)
		backUp(t, n, "replacement")
		closeNode(t, n)
	}
	all := []string{"closed", "deleted", "open", "replaced", stream.DefaultBucket}
	for name, c := range map[string]struct {
		arrange func(t *testing.T, s shared, o *restore.Options) (from shared)
		public  []string
	}{
		"in place": {func(_ *testing.T, s shared, _ *restore.Options) shared { return s }, []string{"open"}},
		"a damaged root": {func(t *testing.T, s shared, _ *restore.Options) shared {
			if err := s.Put(t.Context(), manifest.RootKey(0), []byte("damaged")); err != nil {
				t.Fatal(err)
			}
			return s
		}, []string{"open"}},
		"a copy with a later backup": {func(t *testing.T, s shared, _ *restore.Options) shared {
			return copyOf(t, s, "before", "after")
		}, []string{"open"}},
		"a later store": {func(t *testing.T, s shared, o *restore.Options) shared {
			o.Later = s
			return copyOf(t, s, "before")
		}, []string{"open"}},
		"the store of a cluster that was restored from this one": {func(t *testing.T, s shared, o *restore.Options) shared {
			next := newShared(t)
			first := restore.Options{To: next, Node: next.options(t, faultfs.New())}
			if _, err := restore.Restore(t.Context(), s, first); err != nil {
				t.Fatal(err)
			}
			n := open(t, first.Node)
			backUp(t, n, "restored")
			if err := n.Close(); err != nil {
				t.Fatal(err)
			}
			o.Later = next
			return copyOf(t, s, "before")
		}, []string{"open"}},
		"a store that was retired before an empty one": {func(t *testing.T, s shared, o *restore.Options) shared {
			copies := copyOf(t, s, "before")
			retire(t, s)
			replace(t, s, nil, func(*node.Node) {})
			retire(t, s)
			o.To = s
			return copies
		}, []string{"open"}},
		"a store that was restored from a retired successor": {func(t *testing.T, s shared, o *restore.Options) shared {
			copies, target := copyOf(t, s, "before"), newShared(t)
			replace(t, target, &s, func(*node.Node) {})
			second := newShared(t)
			replace(t, second, &target, func(n *node.Node) {
				if _, err := n.Buckets().Configure(t.Context(), "open", []byte(`{"public_read":false}`)); err != nil {
					t.Fatal(err)
				}
			})
			retire(t, target)
			o.To, o.Later = target, second
			return copies
		}, nil},
		"the retired store of another cluster": {func(t *testing.T, s shared, o *restore.Options) shared {
			other := madePrivate(t)
			retire(t, other)
			o.To = other
			return copyOf(t, s, "before")
		}, all},
		"the store of another cluster": {func(t *testing.T, s shared, o *restore.Options) shared {
			o.Later = madePrivate(t)
			return copyOf(t, s, "before")
		}, all},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				o := restore.Options{Backup: "before", Force: true}
				from := c.arrange(t, madePrivate(t), &o)
				o.Node = from.options(t, faultfs.New())
				if target, elsewhere := o.To.(shared); elsewhere {
					o.Node = target.options(t, faultfs.New())
				}
				report, err := restore.Restore(t.Context(), from, o)
				if err != nil {
					t.Fatal(err)
				}
				n := open(t, o.Node)
				defer func() { _ = n.Close() }()
				time.Sleep(2 * time.Second)
				for _, bucket := range all {
					want := slices.Contains(c.public, bucket)
					if got := n.BucketPolicy().IsPublic(bucket); got != want {
						t.Errorf("%s is public: %v, want %v", bucket, got, want)
					}
					if s := report.Settings; slices.Contains(s.Public, bucket) != want || slices.Contains(s.KeptPrivate, bucket) == want {
						t.Errorf("%s is reported wrongly in %+v", bucket, s)
					}
				}
				if b, err := n.Buckets().Get(t.Context(), "closed"); err != nil || b.Settings.MaxStreams != 7 {
					t.Errorf("the other settings are not those of the backup: %+v, %v", b, err)
				}
			})
		})
	}
}
