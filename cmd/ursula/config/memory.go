package config

import (
	"fmt"
	"math"
	"strings"

	"ursula/core/base/quantity"
)

// The amounts of memory for which BudgetsFor has columns.
const (
	// MinMemory is the least memory in which a server withstands any load.
	MinMemory = 256 * mib
	// AmpleMemory is the amount from which every budget has its largest size. A machine of 4 GiB
	// reports a little less.
	AmpleMemory = 3584 * mib
)

// Budgets are the sizes of everything that holds memory in a server, in bytes unless they count
// something.
type Budgets struct {
	// The defaults of settings.
	Hot, Body, Inflight, Answers, Segment int64
	CacheStreams, Connections, Waiters    int64

	Heap         int64 // the garbage collector's limit; 0: none
	Headers      int64 // long request heads, and what is read with them
	Overdraft    int64 // the longest body that may exceed Inflight; 0: any
	Shards       int64 // maximum number of journal shards
	Streams      int64 // entries in memory at which writes are refused
	LargeEntries int64 // bytes of attributes and producers at which writes are refused
	BlockCache   int64 // copies of objects in S3, and what is read ahead
	Indexes      int64 // size of each cache: for the stream index, and for object indexes
	// Events is the budget for each of recent events, awareness messages, and changes that are
	// queued for readers.
	Events int64
	// Transit is the budget for large entries from leaders; half as much each for calls, and for
	// reads of the log.
	Transit   int64
	Histories int64 // long histories for compression between nodes; 0: all are short
	Object    int64 // an object that compaction writes
	Receivers int64 // objects that are received from members at a time
	Fold      int64 // a fold that this node computes

	// Subscriptions is the budget for subscriptions with their links, in all replicas; 0: no limit.
	// Other members count on at least six times Object.
	Subscriptions    int64
	SubscriptionWork int64 // see subscription.Limits.Work
}

// BudgetsFor returns the budgets of a server that may use so much memory. 0 means that the amount
// is not known, and gets the largest budgets. This is the only place that divides memory; decision
// 0010 explains the numbers.
func BudgetsFor(memory int64) Budgets {
	count := func(at256MiB, at512MiB, at1GiB, ample int64) int64 {
		return max(interpolate(memory, [...]int64{0, at256MiB, at512MiB, at1GiB, ample}), 1)
	}
	size := func(at256MiB, at512MiB, at1GiB, ample int64) int64 {
		return mib * count(at256MiB, at512MiB, at1GiB, ample)
	}
	b := Budgets{
		Hot:          size(32, 80, 192, 256),
		Body:         size(8, 32, 32, 32),
		Inflight:     size(24, 64, 128, 256),
		Answers:      size(8, 16, 48, 256),
		Segment:      size(4, 8, 16, 64),
		CacheStreams: count(8000, 16_000, 32_000, 50_000),
		Connections:  count(3000, 10_000, 30_000, 150_000),
		Waiters:      count(2100, 7000, 21_000, 100_000),

		Heap:         heapWithin(memory),
		Headers:      size(8, 16, 48, 256),
		Shards:       count(1, 1, 1, 4),
		Streams:      count(50_000, 100_000, 250_000, 1<<20),
		LargeEntries: size(8, 16, 32, 64),
		BlockCache:   size(8, 16, 40, 128),
		Indexes:      size(4, 6, 12, 16),
		Events:       size(4, 8, 16, 64),
		Transit:      size(24, 68, 160, 1024),
		Histories:    mib * interpolate(memory, [...]int64{0, 0, 0, 32, 128}),
		Object:       size(8, 16, 32, 64),
		Receivers:    count(2, 2, 3, 4),
		Fold:         size(4, 8, 16, 16),
	}
	b.Subscriptions, b.SubscriptionWork = b.Heap/4, b.Heap/12
	if memory == 0 {
		b.Shards = math.MaxInt32
	} else if isAmple(memory) {
		// Each shard lets the logs grow by 16 segments, and each of their entries takes memory.
		b.Shards = b.Shards * memory / AmpleMemory
	}
	return b
}

// Budgets returns the budgets of a fitted configuration.
//
// Most budgets only pace a load, and follow Memory. Some refuse a client however often it tries,
// even on a server whose memory is mostly free. These follow SystemMemory, up to twice Memory.
func (c Config) Budgets() Budgets {
	b := BudgetsFor(c.Memory)
	if c.SystemMemory <= c.Memory {
		return b
	}
	wide := BudgetsFor(min(c.SystemMemory, 2*c.Memory))
	if c.Cluster.Enabled() || c.Edge() { // a body has further copies on its way to other nodes
		wide.Body = min(wide.Body, max(b.Body, c.Memory/16/mib*mib))
	}
	if wide.Body > b.Body { // the memory has no room for such a body beyond the budget
		b.Overdraft = b.Body
	}
	b.Body, b.Connections, b.Waiters, b.Streams, b.Fold = wide.Body, wide.Connections, wide.Waiters, wide.Streams, wide.Fold
	b.Hot, b.Inflight = max(b.Hot, 2*b.Body), max(b.Inflight, 2*b.Body)
	return b
}

func isAmple(memory int64) bool { return memory == 0 || memory >= AmpleMemory }

// interpolate interpolates linearly between the columns of BudgetsFor.
func interpolate(memory int64, values [5]int64) int64 {
	columns := [...]int64{0, MinMemory, 512 * mib, gib, AmpleMemory}
	if isAmple(memory) {
		return values[len(values)-1]
	}
	i := 1
	for memory > columns[i] {
		i++
	}
	return values[i-1] + (values[i]-values[i-1])*(memory-columns[i-1])/(columns[i]-columns[i-1])
}

// heapWithin leaves some memory for the program's code, the kernel's sockets and unwritten pages,
// and the large buffers that are allocated while the collector runs.
func heapWithin(memory int64) int64 { return memory - max(min(memory/4, 256*mib), memory/8) }

// MemoryWithHeap is the inverse of Budgets.Heap.
func MemoryWithHeap(heap int64) int64 { return max(min(heap+heap/3, heap+256*mib), heap+heap/7) }

// MemoryFor returns an amount of memory, in whole 64 MiB, whose heap holds so many bytes and what
// an idle server needs.
func MemoryFor(bytes int64) int64 {
	const unit, idle = 64 * mib, 32 * mib
	return (MemoryWithHeap(bytes+idle) + unit - 1) / unit * unit
}

// FitMemory returns c with the defaults for a server that may use so much memory. A setting counts
// as given if it differs from Default. A configuration that has been fitted before stays as it is.
func (c Config) FitMemory(memory int64) Config {
	if c.Memory != 0 {
		return c
	}
	defaults := Default()
	given := make(map[string]bool)
	for _, k := range keys() {
		given[k.name] = k.value(&c).String() != k.value(&defaults).String()
	}
	c.fitMemory(memory, func(name string) bool { return given[name] })
	return c
}

// FitMemory is Config.FitMemory for a configuration that knows which settings were given.
func (l *Loaded) FitMemory(memory int64) {
	before := l.Config
	l.Config.fitMemory(memory, func(name string) bool { return l.origins[name] != "" && l.origins[name] != "default" })
	for _, k := range l.keys {
		if k.value(&l.Config).String() != k.value(&before).String() {
			l.origins[k.name] = "default for " + quantity.FormatSize(memory/mib*mib) + " of memory"
		}
	}
}

// fitMemory lowers the settings that were not given, but not so far that one which was given loses
// its effect.
func (c *Config) fitMemory(memory int64, given func(name string) bool) {
	c.Memory = memory
	b, l := c.Budgets(), &c.Limits
	lower := func(name string, value, to int64) int64 {
		if given(name) {
			return value
		}
		return min(value, to)
	}
	c.SegmentBytes = lower("segment-bytes", c.SegmentBytes, b.Segment)
	l.Body = lower("max-body", l.Body, b.Body)
	l.InflightBytes = lower("max-inflight-bytes", l.InflightBytes, max(b.Inflight, 2*l.Body))
	c.Hot.Bytes = lower("hot-bytes", c.Hot.Bytes, max(b.Hot, int64(math.Ceil(2*float64(l.Body)/c.Hot.RejectAt))))
	l.AnswerBytes = lower("max-answer-bytes", l.AnswerBytes, b.Answers)
	l.CacheStreams = int(lower("cache-streams", int64(l.CacheStreams), b.CacheStreams))
	l.Waiters = int(lower("max-waiters", int64(l.Waiters), max(b.Waiters, int64(l.Connections))))
}

// The approximate memory of a stream's entry and of an idle connection.
const (
	streamMemory     = 512
	connectionMemory = 8 * kib
)

// MemoryWarning says why the settings may need more memory than the server has. It is empty if they
// fit.
//
// The derived budgets can fill the heap together, so settings fit if their sum exceeds that of the
// defaults by no more than an eighth of the heap, or if the heap is so large that it holds them and
// all other budgets.
func (c Config) MemoryWarning() string {
	if c.Memory == 0 {
		return ""
	}
	// A machine reports a little less than it has.
	if max(c.Memory, c.SystemMemory) < MinMemory*7/8 {
		return fmt.Sprintf("%s of memory is less than the %s that a server needs under load",
			quantity.FormatSize(c.Memory/mib*mib), quantity.FormatSize(MinMemory))
	}
	b, l := c.Budgets(), &c.Limits
	var names []string
	var sum, derived int64
	add := func(name string, value, budget, each int64) {
		sum, derived = sum+value*each, derived+budget*each
		if value > budget {
			names = append(names, name)
		}
	}
	if !c.Edge() {
		add("hot-bytes", c.Hot.Bytes, b.Hot, 1)
		add("segment-bytes", c.SegmentBytes, b.Segment, 1)
		add("cache-streams", int64(l.CacheStreams), b.CacheStreams, streamMemory)
	}
	add("max-body", l.Body, b.Body, 4) // its copies on the way to the disk and to other nodes
	add("max-inflight-bytes", l.InflightBytes, b.Inflight, 1)
	add("max-answer-bytes", l.AnswerBytes, b.Answers, 1)
	add("max-connections or max-waiters", max(int64(l.Connections), int64(l.Waiters), b.Connections), b.Connections, connectionMemory)
	others := b.BlockCache + 2*b.Indexes + 3*b.Events + 2*b.Object + 8*b.Fold
	if sum <= derived+b.Heap/8 || sum+others <= b.Heap {
		return ""
	}
	return fmt.Sprintf("the settings cannot fit into %s of memory, so the server may be killed under load: lower %s, or give it %s",
		quantity.FormatSize(c.Memory/mib*mib), strings.Join(names, ", "), quantity.FormatSize(MemoryFor(sum+others)))
}
