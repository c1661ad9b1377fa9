package server

import (
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync/atomic"
	"time"

	"ursula/cmd/ursula/config"
	"ursula/core/base/dirty"
)

// The heap may grow by a percentage of the live heap between collections, but at least by a fixed
// amount. Most live memory is stream bytes, which the collector does not scan, so frequent
// collections are cheap, and headroom over a large hot budget would be the largest part of the
// process. Without the fixed amount, a small heap would be collected constantly.
const (
	gcShare    = 40       // percent of the live heap
	gcHeadroom = 16 << 20 // bytes
)

// The process is short of memory while more than shortShare percent of the heap's limit are alive.
// It then collects every shortPause, because a server that refuses its requests may allocate too
// little to start a cycle. Above exhaustedShare it is out of memory.
const (
	shortShare     = 75
	exhaustedShare = 90
	shortPause     = 250 * time.Millisecond
)

// collector paces the garbage collector, and tracks the live memory after each cycle.
type collector struct {
	heap      uint64 // the limit that shortShare and exhaustedShare refer to; 0: none
	exhausted chan struct{}
	short     atomic.Bool // memory was short after the last cycle
	forcing   atomic.Bool // a cycle is planned
	stopped   atomic.Bool

	percent int   // GC percentage before tuneCollector
	limit   int64 // memory limit before tuneCollector
}

// heapLimit returns the collector's soft limit for the given amount of memory. GOMEMLIMIT takes
// precedence.
func heapLimit(memory int64) int64 {
	if memory == 0 || os.Getenv("GOMEMLIMIT") != "" {
		return debug.SetMemoryLimit(-1)
	}
	return config.BudgetsFor(memory).Heap
}

// tuneCollector sets the collector's limit and pace, and adapts the pace after every cycle.
func tuneCollector(memory int64) *collector {
	c := &collector{
		heap: uint64(config.BudgetsFor(memory).Heap), exhausted: make(chan struct{}),
		percent: debug.SetGCPercent(gcPercent(0)), limit: debug.SetMemoryLimit(heapLimit(memory)),
	}
	c.afterNextCycle()
	return c
}

// stop undoes tuneCollector.
func (c *collector) stop() {
	c.stopped.Store(true)
	debug.SetGCPercent(c.percent)
	debug.SetMemoryLimit(c.limit)
}

// afterNextCycle schedules adapt for after the next collection, as the cleanup of an unreachable
// object.
func (c *collector) afterNextCycle() { runtime.AddCleanup(new([16]byte), (*collector).adapt, c) }

func (c *collector) adapt() {
	if c.stopped.Load() {
		return
	}
	live := liveMemory()
	debug.SetGCPercent(gcPercent(live))
	c.short.Store(c.heap != 0 && live > c.heap/100*shortShare)
	if c.heap != 0 && live > c.heap/100*exhaustedShare {
		dirty.Wake(c.exhausted)
	}
	c.afterNextCycle()
	if c.short.Load() && c.forcing.CompareAndSwap(false, true) {
		go c.collectWhileShort()
	}
}

func (c *collector) collectWhileShort() {
	for again := true; again; again = c.short.Load() && !c.stopped.Load() && c.forcing.CompareAndSwap(false, true) {
		time.Sleep(shortPause)
		runtime.GC()
		c.forcing.Store(false)
	}
}

func gcPercent(live uint64) int {
	return int(max(gcShare, min(gcHeadroom*100/max(live, 1), 400)))
}

// liveMemory returns the live bytes of the last cycle, in the heap and on stacks, because GOGC
// applies to their sum.
func liveMemory() (live uint64) {
	samples := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/stack:bytes"}}
	metrics.Read(samples)
	for _, s := range samples {
		if s.Value.Kind() == metrics.KindUint64 {
			live += s.Value.Uint64()
		}
	}
	return live
}
