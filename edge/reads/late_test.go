package reads_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold"
	"ursula/core/node"
	objects "ursula/core/objstore"
	"ursula/core/objstore/dirstore"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/store"
	"ursula/core/stream"
	"ursula/edge/archive"
	"ursula/edge/reads"
)

// slowHeartbeat is a bucket in which a test can hold up the write of a heartbeat.
type slowHeartbeat struct {
	shared
	meanwhile chan func() // runs before the write takes effect
	written   chan struct{}
}

// Replace implements objstore.Conditional.
func (b slowHeartbeat) Replace(ctx context.Context, key string, old objects.Version, parts ...[]byte) (objects.Version, error) {
	if strings.HasPrefix(key, "heartbeat") {
		select {
		case meanwhile := <-b.meanwhile:
			defer close(b.written)
			meanwhile()
		default:
		}
	}
	return b.shared.Replace(ctx, key, old, parts...)
}

// A heartbeat that reaches the store after a gap may have been made before the deletion that the
// edge has missed.
func TestASlowHeartbeatDoesNotBringBackADeletedStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, err := dirstore.Open(dirstore.Options{FS: faultfs.New(), Dir: "bucket"})
		if err != nil {
			t.Fatal(err)
		}
		b := slowHeartbeat{shared{dir}, make(chan func(), 1), make(chan struct{})}
		n, err := node.Open(t.Context(), node.Options{
			FS:              faultfs.New(),
			Dir:             "data",
			Engine:          node.RaftWAL,
			Groups:          1,
			Shards:          1,
			SegmentBytes:    1 << 20,
			Watermarks:      cold.Watermarks{Flush: 32 << 10, Evict: 64 << 10, Reject: 64 << 20},
			Objects:         func() (node.Objects, error) { return b, nil },
			CheckpointEvery: time.Minute,
			OnFatal:         func(err error) { t.Errorf("fatal: %v", err) },
		})
		if err != nil {
			t.Fatal(err)
		}
		defer n.Close()
		if _, err := n.Create(t.Context(), &stream.Command{Name: theName, Data: content(0), Close: true, Expiry: stream.Forever()}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(3*time.Minute + 15*time.Second)
		a, err := archive.Open(t.Context(), archive.Options{Roots: dir, Objects: dir})
		if err != nil {
			t.Fatal(err)
		}
		yes := func() bool { return true }
		edge := reads.New(reads.Options{Nodes: n, Reachable: yes, Current: yes})
		edge.Use(a)
		read := func() error {
			a.Load(t.Context(), theName) // so that each heartbeat gets its chance to mislead
			page, err := edge.Read(t.Context(), theName, store.ReadRequest{Max: 100})
			page.Release()
			return err
		}
		if err := read(); err != nil || edge.Direct() != 1 {
			t.Fatalf("before the deletion: %v, with %d answers from the bucket", err, edge.Direct())
		}

		b.meanwhile <- func() {
			time.Sleep(time.Second)
			if err := n.Delete(t.Context(), theName); err != nil {
				t.Error(err)
			}
			edge.Deletions().Gap()
			time.Sleep(3900 * time.Millisecond)
		}
		<-b.written
		for second := range 20 {
			if err := read(); !errors.Is(err, stream.ErrNotFound) {
				t.Fatalf("%d s after the heartbeat: %v, want %v", second, err, stream.ErrNotFound)
			}
			time.Sleep(time.Second)
		}
	})
}
