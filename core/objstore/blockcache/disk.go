package blockcache

import (
	"container/list"
	"io"
	"path"
	"sync"

	"ursula/core/storage/vfs"
)

const (
	fileName = "blocks"

	// slotBytes is the room for a chunk in the file, in whole pages.
	slotBytes = (chunkBytes + pageBytes - 1) / pageBytes * pageBytes
	pageBytes = 4096 // of the system's cache
)

// disk is a file of slots, each with a chunk. The file is never synced and never read by
// a later process, so a crash cannot leave anything in it that counts.
type disk struct {
	options Options
	file    vfs.File
	writing sync.Mutex // held from the choice of a slot until its chunk is written, and by Clear; before Cache.mu

	// The rest is guarded by Cache.mu.
	queue  *list.List // of *window: to be written
	saving bool       // by a goroutine
	slots  map[chunk]*slot
	order  order[*slot]
	made   int64   // slots that the file has
	free   []int64 // those without a chunk
}

// slot is a place in the file that has a chunk.
type slot struct {
	at     chunk
	number int64
	length int64 // less than chunkBytes at the end of the object
	read   int64 // how far it was read
	place  *place[*slot]
}

// ends returns io.EOF for an offset at which the object has ended.
func (s *slot) ends(offset int64) error {
	if offset >= s.length {
		return io.EOF
	}
	return nil
}

func newDisk(o Options, file vfs.File) *disk {
	return &disk{
		options: o, file: file, queue: list.New(),
		slots: make(map[chunk]*slot), order: newOrder[*slot](o.Disk / slotBytes),
	}
}

func wholePages(bytes int) int { return (bytes + pageBytes - 1) / pageBytes * pageBytes }

// find returns the slot of a chunk, nil if there is none.
func (d *disk) find(at chunk) *slot {
	if d == nil {
		return nil
	}
	return d.slots[at]
}

// take returns the number of a slot to write to, if need be that of another chunk.
func (d *disk) take(grow bool) (number int64, ok bool) {
	if len(d.free) == 0 && grow && d.made < d.order.budget {
		d.made++
		return d.made - 1, true
	}
	if len(d.free) == 0 {
		old, ok := d.order.next(func(*slot) bool { return true })
		if !ok {
			return 0, false
		}
		d.drop(old)
	}
	number = d.free[len(d.free)-1]
	d.free = d.free[:len(d.free)-1]
	return number, true
}

func (d *disk) add(s *slot) {
	s.place = d.order.add(s, 1)
	d.slots[s.at] = s
}

// use notes that a chunk was read again, here or in memory.
func (d *disk) use(s *slot) {
	if s != nil {
		d.order.use(s.place)
	}
}

func (d *disk) drop(s *slot) {
	d.order.remove(s.place)
	delete(d.slots, s.at)
	d.free = append(d.free, s.number)
}

// mayGrow says whether the file system has room for others, too.
func (d *disk) mayGrow() bool {
	free, err := d.options.FS.Free(d.options.Dir)
	return err == nil && free >= d.options.KeepFree+maxWindow*slotBytes
}

// remove gives the disk back. What fails here is done by the next Open.
func (d *disk) remove() {
	d.file.Close()
	d.options.FS.Remove(path.Join(d.options.Dir, fileName))
}
