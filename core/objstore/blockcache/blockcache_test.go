package blockcache_test

import (
	"testing"

	"ursula/core/objstore"
	"ursula/core/objstore/blockcache"
	"ursula/core/objstore/dirstore"
	"ursula/core/objstore/objstoretest"
	"ursula/core/storage/vfs"
	"ursula/core/storage/vfs/faultfs"
)

// TestAcceptance runs the port's suite on caches that have room, hardly any, and none.
func TestAcceptance(t *testing.T) {
	for name, o := range map[string]blockcache.Options{
		"Memory":      {},
		"Disk":        {Memory: 1 << 20, Disk: 64 << 20},
		"SmallMemory": {Memory: 300 << 10, Disk: 300 << 10},
		"NoMemory":    {Memory: 1},
	} {
		t.Run(name, func(t *testing.T) {
			objstoretest.Run(t, func(t *testing.T) objstore.Store {
				store, err := dirstore.Open(dirstore.Options{FS: faultfs.New(), Dir: "store"})
				if err != nil {
					t.Fatal(err)
				}
				o.FS, o.Dir = vfs.OS{}, t.TempDir()
				return open(t, store, o)
			})
		})
	}
}

func open(t testing.TB, store objstore.Store, o blockcache.Options) *blockcache.Cache {
	t.Helper()
	c, err := blockcache.Open(store, o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}
