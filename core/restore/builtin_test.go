package restore_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/restore"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/stream"
)

func TestTheBuiltInBucketKeepsItsSettingsAndUsage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShared(t)
		n := open(t, s.options(t, faultfs.New()))
		create := func(name stream.Name) error {
			_, err := n.Create(t.Context(), &stream.Command{Name: name, Data: []byte("abc"), Attributes: []byte("{}"), Expiry: stream.Forever()})
			return err
		}
		_, err := n.Buckets().Configure(t.Context(), stream.DefaultBucket, []byte(`{"max_streams":1,"public_read":true}`))
		err = errors.Join(err, create("v1/a"))
		time.Sleep(11 * time.Second)
		if err = errors.Join(err, n.Close()); err != nil {
			t.Fatal(err)
		}

		disk := faultfs.New()
		if _, err := restore.Restore(t.Context(), s, restore.Options{Node: s.options(t, disk)}); err != nil {
			t.Fatal(err)
		}
		n = open(t, s.options(t, disk))
		defer func() { _ = n.Close() }()
		time.Sleep(2 * time.Second)
		want := stream.BucketUsage{Streams: 1, Bytes: 3, Appends: 1, Written: 3, MetadataBytes: 2}
		if got, err := n.Buckets().Usage(t.Context(), stream.DefaultBucket); err != nil || got != want {
			t.Errorf("%+v, %v, want %+v", got, err, want)
		}
		if err := create("v1/b"); !errors.Is(err, stream.ErrBucketFull) || !n.BucketPolicy().IsPublic(stream.DefaultBucket) {
			t.Errorf("a stream too many gets %v, or the bucket is not public", err)
		}
	})
}
