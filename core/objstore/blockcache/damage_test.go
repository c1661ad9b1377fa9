package blockcache_test

import (
	"bytes"
	"testing"
	"testing/synctest"

	"ursula/core/cold/coldobject"
	"ursula/core/objstore"
	"ursula/core/objstore/blockcache"
	"ursula/core/storage/vfs/faultfs"
)

// TestADamagedDiskIsNotTheObject damages what the cache has on its disk. Readers of cold
// objects get the object's bytes all the same.
func TestADamagedDiskIsNotTheObject(t *testing.T) {
	for name, damage := range map[string]func(*testing.T, *faultfs.FS){
		"Flipped": func(t *testing.T, disk *faultfs.FS) {
			if err := disk.FlipBit("cache/blocks", 100, 3); err != nil {
				t.Fatal(err)
			}
		},
		"Truncated": func(t *testing.T, disk *faultfs.FS) { truncate(t, disk, 1000, 1000) },
		"Zeros":     func(t *testing.T, disk *faultfs.FS) { truncate(t, disk, 1000, 1<<20) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				disk, s := faultfs.New(), newStore()
				c := open(t, s, blockcache.Options{Memory: 300 << 10, FS: disk, Dir: "cache", Disk: 8 << 20})
				id, data := coldobject.ID{Group: 1, Object: 1}, content("data", 1<<20)
				object, err := coldobject.Build(nil, id, []coldobject.Range{{Name: "v1/s", To: 1 << 20, Parts: [][]byte{data}}})
				if err != nil {
					t.Fatal(err)
				}
				if err := c.Put(t.Context(), id.Key(), object.Parts...); err != nil {
					t.Fatal(err)
				}
				for i := range 3 { // from the store, from the disk, and from the damaged disk
					if i == 2 {
						damage(t, disk)
					}
					readBlocks(t, c, id, data)
				}
				if c.Stats().Disk.Count == 0 {
					t.Error("nothing was read from the disk")
				}
			})
		})
	}
}

// readBlocks reads a cold object to its end, in pieces from the beginning of each block.
func readBlocks(t *testing.T, c *blockcache.Cache, id coldobject.ID, data []byte) {
	t.Helper()
	for at := uint64(0); at < uint64(len(data)); at += coldobject.BlockSize {
		src := objstore.Source{Store: c, Key: id.Key()}
		parts, err := coldobject.Read(t.Context(), src, id, at, coldobject.BlockSize, make([]byte, coldobject.Space(at, coldobject.BlockSize)))
		if err != nil || !bytes.Equal(bytes.Join(parts, nil), data[at:][:coldobject.BlockSize]) {
			t.Fatalf("read at %d: %v, or other bytes", at, err)
		}
		synctest.Wait() // the cache drops windows that it has had no time to write
	}
}

// truncate cuts a file, and lets it grow again.
func truncate(t *testing.T, disk *faultfs.FS, sizes ...int64) {
	t.Helper()
	f, err := disk.OpenReadWrite("cache/blocks")
	if err != nil {
		t.Fatal(err)
	}
	for _, size := range sizes {
		if err := f.Truncate(size); err != nil {
			t.Fatal(err)
		}
	}
}
