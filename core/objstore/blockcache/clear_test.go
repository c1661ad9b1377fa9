package blockcache_test

import (
	"bytes"
	"context"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/objstore/blockcache"
	"ursula/core/storage/vfs"
	"ursula/core/storage/vfs/faultfs"
)

// Another node deletes objects without telling this cache. Their bytes leave the file anyway, and
// the cache goes on working.
func TestCopiesLeaveTheFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, disk := newStore(), faultfs.New()
		c := open(t, s, blockcache.Options{FS: disk, Dir: "cache", Disk: 8 << 20})
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		go c.ClearRegularly(ctx)
		for _, key := range []string{"first.cold", "second.cold"} {
			want := s.fill(key, 100_000)
			inFile := func() bool {
				synctest.Wait()
				file, err := vfs.ReadFile(disk, "cache/blocks", 1<<30)
				if err != nil {
					t.Fatal(err)
				}
				return bytes.Contains(file, want[:1000])
			}
			got := make([]byte, len(want))
			if _, err := c.Get(t.Context(), key, got, 0); err != nil || !bytes.Equal(got, want) || !inFile() {
				t.Fatalf("%s was not read and kept: %v", key, err)
			}
			if err := s.Delete(t.Context(), key); err != nil {
				t.Fatal(err)
			}
			time.Sleep(12 * time.Hour)
			if _, err := c.Get(t.Context(), "other.cold", got, 0); err == nil || inFile() {
				t.Errorf("%s is still in the file, or a missing object was read: %v", key, err)
			}
			if _, err := c.Get(t.Context(), key, got, 0); err == nil {
				t.Errorf("%s is still in memory", key)
			}
		}
	})
}

// The file is written in whole pages, from buffers that are reused. What follows an object there is
// not a deleted one.
func TestAReusedBufferBringsNoDeletedBytesBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, disk := newStore(), faultfs.New()
		// Each window is one chunk.
		c := open(t, s, blockcache.Options{Memory: 1 << 20, FS: disk, Dir: "cache", Disk: 8 << 20})
		const size = 200_000
		deleted := s.fill("deleted.cold", size+1000)
		s.fill("live.cold", size)
		for _, key := range []string{"deleted.cold", "live.cold"} {
			if err := c.Clear(); err != nil {
				t.Fatal(err)
			}
			if _, err := c.Get(t.Context(), key, make([]byte, size), 0); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
		}
		file, err := vfs.ReadFile(disk, "cache/blocks", 1<<30)
		if err != nil || len(file) < size {
			t.Fatalf("the file has %d bytes: %v", len(file), err)
		}
		if bytes.Contains(file, deleted[size:][:100]) {
			t.Error("the file has bytes from before it was emptied")
		}
	})
}
