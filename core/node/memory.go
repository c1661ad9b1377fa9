package node

import (
	"context"
	"fmt"
	"math"
	"sync/atomic"
	"time"

	"ursula/core/base/backoff"
	"ursula/core/base/invariants"
	"ursula/core/cold"
	"ursula/core/replication/group"
	"ursula/core/store"
	"ursula/core/stream"
)

// GroupLimit is the smallest budget among the replicas of a group, in bytes.
type GroupLimit struct {
	Hot    int64 // hot bytes of this node up to which the group takes writes
	Write  int64 // data of one command
	Object int64 // an object that compaction writes
}

// LimitGroups sets the limits of all groups, by their numbers. The node's own budgets apply too. It
// flushes early enough for the smallest limit.
func (n *Node) LimitGroups(limits []GroupLimit) {
	hot := int64(math.MaxInt64)
	for _, l := range limits {
		hot = min(hot, l.Hot)
	}
	n.memory.limits.Store(&limits)
	n.memory.budget.Limit(hot)
}

// memory accounts for the ring bytes of all groups, and for admitted data that no ring counts yet.
type memory struct {
	budget   *cold.Budget
	arriving atomic.Int64
	limits   atomic.Pointer[[]GroupLimit] // nil on a standalone node
	short    func() bool                  // may be nil
	object   int64                        // Budgets.Object

	cache *group.Cache // nil without an index
	// maxEntries limits the entries in the cache, which grows while streams cannot be flushed or
	// spilled.
	maxEntries int64
	maxExcess  atomic.Int64 // limit on the bytes of large entries in the cache
	largest    func() int64 // see indexer.largestExcess
}

// limit returns the limit of a group. Until a new group has one, the strictest limit of hot bytes
// applies.
func (m *memory) limit(group uint32) GroupLimit {
	if all := m.limits.Load(); all != nil && int(group) < len(*all) {
		return (*all)[group]
	}
	return GroupLimit{Hot: m.budget.Watermarks().Reject, Write: math.MaxInt64, Object: math.MaxInt64}
}

// subscriptionLimit returns the memory that the smallest other replica of a group has for
// subscriptions, if that is a smaller machine than this. Members do not publish that budget, but it
// is at least six times their budget for an object.
func (m *memory) subscriptionLimit(group uint32) int64 {
	if object := m.limit(group).Object; object < m.object {
		return 6 * object
	}
	return math.MaxInt64
}

// admit is Reserve for the data of a command, whose size it returns. It also refuses attributes
// while the cache is overfull.
func (m *memory) admit(group uint32, c *stream.Command) (size int64, err error) {
	if len(c.Attributes) > 0 {
		if err := m.checkCache(); err != nil {
			return 0, err
		}
	}
	size = int64(len(c.Data))
	return size, m.reserve(size, m.limit(group).Hot)
}

// checkSize refuses a client's command that some replica of its group could never hold.
func (m *memory) checkSize(group uint32, c *stream.Command) error {
	if most := m.limit(group).Write; int64(len(c.Data)) > most {
		return fmt.Errorf("%w: the member with the least memory takes %d bytes, and this has %d (its --max-body and --hot-bytes)",
			store.ErrTooLarge, most, len(c.Data))
	}
	return nil
}

// A large write waits for free memory for up to memoryWait, and retries every memoryPoll.
const (
	memoryWait = 2 * time.Second
	memoryPoll = 10 * time.Millisecond
)

// await is admit for a caller that may wait.
func (m *memory) await(ctx context.Context, group uint32, c *stream.Command) (size int64, err error) {
	err = m.reserveOrReclaim(ctx, int64(len(c.Data)), func() (err error) {
		size, err = m.admit(group, c)
		return err
	})
	return size, err
}

// Await implements fork.Memory.
func (m *memory) Await(ctx context.Context, bytes int64) error {
	return m.reserveOrReclaim(ctx, bytes, func() error { return m.Reserve(bytes) })
}

// reserveOrReclaim calls reserve. A write that is large for the budget might never fit beside what
// the watermarks leave in memory. For such a write, it requests flushes and evictions, and retries.
func (m *memory) reserveOrReclaim(ctx context.Context, size int64, reserve func() error) error {
	err := reserve()
	if marks := m.budget.Watermarks(); err == nil || size <= max(smallWrite, (marks.Reject-marks.Evict)/2) {
		return err
	}
	defer m.budget.Expect(size + smallReserve)()
	ctx, cancel := context.WithTimeout(ctx, memoryWait)
	defer cancel()
	for err != nil && backoff.Sleep(ctx, memoryPoll) == nil {
		err = reserve()
	}
	return err
}

func (m *memory) checkCache() error {
	if m.cache == nil {
		return nil
	}
	if entries, _ := m.cache.Entries(); entries > m.maxEntries {
		return fmt.Errorf("%w: the entries of %d streams are in memory", cold.ErrOverBudget, entries)
	}
	if e := m.cache.Excess(); e.Idle+e.Pinned > m.maxExcess.Load() && e.Idle+e.Pinned-m.exempt() > m.maxExcess.Load() {
		return fmt.Errorf("%w: the attributes and producers of streams take %d MiB of memory", cold.ErrOverBudget, (e.Idle+e.Pinned)>>20)
	}
	return nil
}

// exempt returns the excess that does not count toward maxExcess: that of the largest entry, so
// that one stream does not get the writes of all others refused while the process has memory.
func (m *memory) exempt() int64 {
	largest := m.largest()
	if largest <= keepAbove || m.short != nil && m.short() {
		return 0
	}
	return largest
}

// keepBudget returns the bytes that the keeper's entries may take. They give way to all others, and
// so never cause a refusal.
func (m *memory) keepBudget() int64 {
	if m.short != nil && m.short() {
		return 0
	}
	e := m.cache.Excess()
	return min(m.maxExcess.Load()/4, m.maxExcess.Load()-e.Idle-e.Pinned)
}

// cacheUrgency is the urgency of writing the index. It reaches 1 a quarter of the way from the
// cache's own limits to those of checkCache.
func (m *memory) cacheUrgency(cacheStreams int) float64 {
	if m.short != nil && m.short() {
		return 1
	}
	used := func(n, usual, most int64) float64 { return 4 * float64(n-usual) / float64(max(most-usual, 1)) }
	entries, _ := m.cache.Entries()
	e := m.cache.Excess()
	return max(used(entries, int64(cacheStreams), m.maxEntries), used(e.Idle+e.Pinned, stream.ExcessLimit(cacheStreams), m.maxExcess.Load()))
}

// Writes above smallWrite leave up to smallReserve of the memory free, so that one bulk load does
// not get all others refused.
const (
	smallWrite   = 4 << 10
	smallReserve = 1 << 20
)

// Reserve counts data as arriving until Release. It refuses data that would exceed the reject
// watermark, or the limit of any group.
func (m *memory) Reserve(bytes int64) error { return m.reserve(bytes, m.budget.Watermarks().Reject) }

func (m *memory) reserve(bytes, limit int64) error {
	arriving := m.arriving.Add(bytes)
	if bytes == 0 {
		return nil
	}
	large := bytes > smallWrite
	if marks := m.budget.Watermarks(); large {
		arriving += min(smallReserve, (marks.Reject-marks.Evict)/16)
	}
	err := m.budget.Admit(arriving)
	switch {
	case err != nil:
	case m.budget.Hot()+arriving > limit:
		err = fmt.Errorf("%w on another replica", cold.ErrOverBudget)
	case large && m.short != nil && m.short():
		err = fmt.Errorf("%w: the process is short of memory", cold.ErrOverBudget)
	default:
		err = m.checkCache()
	}
	if err != nil {
		m.Release(bytes)
	}
	return err
}

// Release ends a reservation.
func (m *memory) Release(bytes int64) {
	arriving := m.arriving.Add(-bytes)
	invariants.Check(arriving >= 0, "no more memory is released than was reserved")
}

// Scarce implements fork.Memory.
func (m *memory) Scarce() bool {
	marks := m.budget.Watermarks()
	return m.budget.Hot()+m.arriving.Load() > (marks.Evict+marks.Reject)/2
}
