package blockcache_test

import (
	"bytes"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/objstore/blockcache"
	"ursula/core/storage/vfs"
	"ursula/core/storage/vfs/faultfs"
)

// interrupted is a disk on which something else happens in the middle of a read or a write.
type interrupted struct {
	*faultfs.FS
	read, write func() // each called once
}

type interruptedFile struct {
	vfs.File
	by *interrupted
}

func (d *interrupted) Create(name string) (vfs.File, error) {
	f, err := d.FS.Create(name)
	return interruptedFile{f, d}, err
}

func (f interruptedFile) ReadAt(p []byte, offset int64) (int, error) {
	once(&f.by.read)
	return f.File.ReadAt(p, offset)
}

func (f interruptedFile) WriteAt(p []byte, offset int64) (int, error) {
	once(&f.by.write)
	return f.File.WriteAt(p, offset)
}

func once(f *func()) {
	if do := *f; do != nil {
		*f = nil
		do()
	}
}

// fewSlots is room for one chunk in memory, and for two on the disk.
func fewSlots(disk vfs.FS) blockcache.Options {
	return blockcache.Options{Memory: 300 << 10, FS: disk, Dir: "cache", Disk: 600 << 10}
}

// TestASlotChangesDuringARead has another object come into the slot that is being read.
func TestASlotChangesDuringARead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk, s := &interrupted{FS: faultfs.New()}, newStore()
		c := open(t, s, fewSlots(disk))
		a, b, other := s.fill("a.x", 4*block), s.fill("b.x", 4*block), s.fill("other.x", 4*block)
		readAll(t, c, "a.x", a)
		readAll(t, c, "b.x", b) // takes the memory of a
		disk.read = func() { readAll(t, c, "other.x", other) }
		readAll(t, c, "a.x", a)
		if disk.read != nil {
			t.Error("nothing was read from the disk")
		}
	})
}

// TestAnObjectIsReplacedWhileItIsSaved wants nothing of the old one on the disk.
func TestAnObjectIsReplacedWhileItIsSaved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk, s := &interrupted{FS: faultfs.New()}, newStore()
		c := open(t, s, fewSlots(disk))
		old, replaced := s.fill("a.x", 1000), bytes.Repeat([]byte("new"), 1000)
		disk.write = func() {
			if err := c.Put(t.Context(), "a.x", replaced); err != nil {
				t.Error(err)
			}
		}
		readAll(t, c, "a.x", old)
		readAll(t, c, "a.x", replaced)
	})
}

// TestMemoryInUseIsNotTaken has the disk busy with the only window that memory has room
// for: another reader asks the store by itself.
func TestMemoryInUseIsNotTaken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk, s := &interrupted{FS: faultfs.New()}, newStore()
		c := open(t, s, fewSlots(disk))
		a, b := s.fill("a.x", 4*block), s.fill("b.x", piece)
		disk.write = func() {
			dst := make([]byte, piece)
			if _, err := c.Get(t.Context(), "b.x", dst, 0); err != nil || !bytes.Equal(dst, b) || c.Stats().Bypassed != 1 {
				t.Errorf("Get = %v, %+v", err, c.Stats())
			}
		}
		readAll(t, c, "a.x", a)
	})
}

// TestTheDiskIsLeftToOthers keeps the cache from growing on a disk that is nearly full.
func TestTheDiskIsLeftToOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk, s := faultfs.New(), newStore()
		o := fewSlots(disk)
		o.KeepFree = 50 << 20
		c := open(t, s, o)
		for i, free := range []int64{55 << 20, 100 << 20} {
			disk.SetFree(free)
			key := fmt.Sprintf("%d.x", i)
			readAll(t, c, key, s.fill(key, 1000))
			if kept := c.Stats().DiskBytes > 0; kept != (i == 1) {
				t.Errorf("%d MiB are free, and the cache has %d bytes of them", free>>20, c.Stats().DiskBytes)
			}
		}
	})
}

// TestReadsGoPastAHungDisk lets only the first reader wait for the disk, which is used again
// afterwards.
func TestReadsGoPastAHungDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk, s := &interrupted{FS: faultfs.New()}, newStore()
		c := open(t, s, fewSlots(disk))
		a, b := s.fill("a.x", 4*block), s.fill("b.x", 4*block)
		readBoth := func() {
			readAll(t, c, "a.x", a)
			readAll(t, c, "b.x", b) // takes the memory of a
		}
		readBoth()
		disk.read = func() { time.Sleep(time.Hour) }
		began := time.Now()
		readBoth()
		readBoth()
		if took, stats := time.Since(began), c.Stats(); took > 2*time.Second || stats.Disk.Count != 0 || stats.DiskFailures != 1 {
			t.Errorf("after %v: %+v", took, stats)
		}
		time.Sleep(time.Hour)
		readBoth()
		if c.Stats().Disk.Count == 0 {
			t.Error("the disk is not used again")
		}
	})
}
