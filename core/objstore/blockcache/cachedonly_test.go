package blockcache_test

import (
	"errors"
	"testing"
	"testing/synctest"

	"ursula/core/objstore"
	"ursula/core/objstore/blockcache"
	"ursula/core/objstore/dirstore"
	"ursula/core/objstore/objstoretest"
	"ursula/core/storage/vfs/faultfs"
)

func TestCachedOnlyReadsNeverWaitForTheStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, err := dirstore.Open(dirstore.Options{FS: faultfs.New(), Dir: "store"})
		if err != nil {
			t.Fatal(err)
		}
		if err := dir.Put(t.Context(), "a.x", make([]byte, 1<<20)); err != nil {
			t.Fatal(err)
		}
		distant := &objstoretest.Distant{Conditional: dir}
		c, cached := open(t, distant, blockcache.Options{}), objstore.CachedOnly(t.Context())
		expect := func(when string, length int, want error) {
			t.Helper()
			if _, err := c.Get(cached, "a.x", make([]byte, length), 0); !errors.Is(err, want) {
				t.Errorf("%s: %v, want %v", when, err, want)
			}
		}
		expect("at first", 10, objstore.ErrNotCached)
		loaded := make(chan error)
		go func() {
			_, err := c.Get(t.Context(), "a.x", make([]byte, 10), 0)
			loaded <- err
		}()
		synctest.Wait()
		expect("during another's request", 10, objstore.ErrNotCached)
		if err := <-loaded; err != nil {
			t.Fatal(err)
		}
		expect("after it", 10, nil)
		expect("beyond what it has loaded", 1<<20, objstore.ErrNotCached)
		cached = objstore.Reread(cached)
		expect("after damage", 10, objstore.ErrNotCached)
		if n := len(distant.Take(nil)); n != 1 {
			t.Errorf("%d requests, want 1", n)
		}
	})
}
