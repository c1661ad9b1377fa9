package blockcache

import "sync/atomic"

// Stats are a Cache's counts since it was opened, and what it holds.
type Stats struct {
	Memory Reads // answered from memory
	Disk   Reads // answered from the disk
	Waits  Reads // that had to wait for a request
	Alone  int64 // reads that asked the bucket by themselves, because memory was full

	Requests    int64 // for windows, hedges included
	Hedges      int64
	LoadedBytes int64

	DiskFailures int64
	MemoryBytes  int64 // that are held
	DiskBytes    int64
}

// Reads are those of one kind. A read that crosses a chunk may count more than once.
type Reads struct{ Count, Bytes int64 }

// Stats returns the counts. It may be called concurrently with everything.
func (c *Cache) Stats() Stats {
	n := &c.count
	s := Stats{
		Memory: n.memory.reads(), Disk: n.disk.reads(), Waits: n.waits.reads(), Alone: n.alone.Load(),
		Requests: n.requests.Load(), Hedges: n.hedges.Load(), LoadedBytes: n.loaded.Load(),
		DiskFailures: n.diskFailures.Load(),
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	s.MemoryBytes = c.used
	if c.disk != nil {
		s.DiskBytes = int64(len(c.disk.slots)) * slotBytes
	}
	return s
}

type counters struct {
	memory, disk, waits      tally
	alone                    atomic.Int64
	requests, hedges, loaded atomic.Int64
	diskFailures             atomic.Int64
}

type tally struct{ count, bytes atomic.Int64 }

func (t *tally) add(bytes int) {
	t.count.Add(1)
	t.bytes.Add(int64(bytes))
}

func (t *tally) reads() Reads { return Reads{Count: t.count.Load(), Bytes: t.bytes.Load()} }
