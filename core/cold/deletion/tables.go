package deletion

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"time"

	"ursula/core/base/invariants"
	"ursula/core/base/keyed"
	"ursula/core/base/lru"
	"ursula/core/base/pacer"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
	"ursula/core/stream"
)

const (
	// tableCacheBytes suffices for about 120 full tables that name 100,000 objects each.
	tableCacheBytes = 64 << 20

	// maxGap is the number of unneeded blocks up to which reading them is cheaper than another
	// request.
	maxGap = 7
	// jobTime is how long one paced job reads. A long reading is a series of jobs, because an old
	// job runs at full speed.
	jobTime = pacer.MaxDelay / 2
	// minRowsPerJob keeps a slow store from being asked mostly for the blocks that each new job
	// reads again.
	minRowsPerJob = 1 << 16
	// rowsPerYield is the number of rows that take well under a paced job's time slice.
	rowsPerYield = 16
)

// TableCache finds the objects that a root's streams need, without decoding a table twice. The
// gate checkers of a node share it. Its methods may be called concurrently.
//
// It counts the ranges in each object twice for a table: in the table's own rows, and in the older
// rows that those hide. Neither count ever changes. Summed over a root's tables, their difference
// is the count of the merged rows. Finding hidden rows takes reads of the older tables, so that is
// left until the answer depends on it.
type TableCache struct {
	pacer   *pacer.Pacer
	counts  *lru.Cache[countKey, references]
	reading keyed.Mutex[countKey]
}

// digest identifies a sequence of tables, and the store and epoch that they were read in.
type digest [sha256.Size]byte

type countKey struct {
	tables digest
	// hidden means that the count is of the rows that the last table hides in the others; otherwise
	// there is only one table.
	hidden bool
}

// NewTableCache returns an empty cache. The pacer may be nil.
func NewTableCache(p *pacer.Pacer) *TableCache {
	return &TableCache{pacer: p, counts: lru.New[countKey, references](tableCacheBytes)}
}

// stack is a sequence of tables of one group, oldest first.
type stack struct {
	store   objstore.Store
	group   uint32
	tables  []manifest.Table
	digests []digest // one digest per table
}

func (m *Manifest) stackOf(root *manifest.Root) stack {
	s := stack{store: m.Objects, group: root.Group, tables: root.Tables}
	var b []byte
	for _, t := range root.Tables {
		b = fmt.Appendf(b[:0], "%q %d %d ", m.Identity.Store, m.Identity.Epoch, root.Group)
		for _, block := range t.Blocks {
			for _, field := range [...]uint64{block.Object, block.Offset, uint64(block.Length), uint64(len(block.First))} {
				b = binary.AppendUvarint(b, field)
			}
			b = append(b, block.First...)
		}
		s.digests = append(s.digests, sha256.Sum256(b))
	}
	return s
}

func (s stack) slice(from, to int) stack {
	return stack{s.store, s.group, s.tables[from:to], s.digests[from:to]}
}

func (s stack) digest() digest {
	var all []byte
	for _, d := range s.digests {
		all = append(all, d[:]...)
	}
	return sha256.Sum256(all)
}

func (s stack) ownKey(table int) countKey { return countKey{tables: s.digests[table]} }

func (s stack) hiddenKey(table int) countKey { return countKey{s.slice(0, table+1).digest(), true} }

// needed returns those of a root's RootNeeds.Objects that matter. It does not check that the tables
// still exist.
func (c *TableCache) needed(ctx context.Context, s stack, matters func(object uint64) bool) (objects []uint64, err error) {
	defer func() {
		for i := 0; manifest.IsLost(err) && i < len(s.tables); i++ {
			// Make sure that no later answer overlooks the damage.
			c.counts.Remove(s.ownKey(i))
		}
	}()
	ranges, oldest := make(map[uint64]int64), len(s.tables)
	for i := range s.tables {
		own, err := c.own(ctx, s.slice(i, i+1))
		if err != nil {
			return nil, err
		}
		for object, n := range own.all() {
			if matters(object) {
				ranges[object] += int64(n)
				oldest = min(oldest, i)
			}
		}
	}
	// The older tables have no row that matters.
	hidden, err := c.hidden(ctx, s.slice(oldest, len(s.tables)))
	if err != nil {
		return nil, err
	}
	for _, h := range hidden {
		for object, n := range h.all() {
			if _, ok := ranges[object]; ok {
				ranges[object] -= int64(n)
				invariants.Check(ranges[object] >= 0, "a row is hidden at most once")
			}
		}
	}
	maps.DeleteFunc(ranges, func(_ uint64, n int64) bool { return n == 0 })
	return slices.Sorted(maps.Keys(ranges)), nil
}

// own counts the rows of a stack of one table.
func (c *TableCache) own(ctx context.Context, s stack) (references, error) {
	key := s.ownKey(0)
	if err := c.reading.Lock(ctx, key); err != nil {
		return references{}, err
	}
	defer c.reading.Unlock(key)
	if r, ok := c.counts.Get(key); ok {
		return r, nil
	}
	ranges := make(map[uint64]uint32)
	err := c.scan(ctx, s, s.tables, func(_ string, rows []manifest.RowVersion) error { return count(ranges, rows[0].Entry) })
	if err != nil {
		return references{}, err
	}
	r := referencesOf(ranges)
	c.counts.Add(key, r)
	return r, nil
}

// hidden counts, for each table but the first, the rows that it hides and that no table before it
// did.
func (c *TableCache) hidden(ctx context.Context, s stack) (counts []references, err error) {
	if len(s.tables) < 2 {
		return nil, nil
	}
	last := s.hiddenKey(len(s.tables) - 1)
	if err := c.reading.Lock(ctx, last); err != nil {
		return nil, err
	}
	defer c.reading.Unlock(last)
	known := 1
	for ; known < len(s.tables); known++ {
		r, ok := c.counts.Get(s.hiddenKey(known))
		if !ok {
			break
		}
		counts = append(counts, r)
	}
	if known == len(s.tables) {
		return counts, nil
	}
	tables, err := c.narrow(ctx, s, known)
	if err != nil {
		return nil, err
	}
	ranges := make([]map[uint64]uint32, len(tables))
	for i := range ranges {
		ranges[i] = make(map[uint64]uint32)
	}
	err = c.scan(ctx, s, tables, func(_ string, rows []manifest.RowVersion) (err error) {
		for i := len(rows) - 1; i > 0 && rows[i].Table >= known && err == nil; i-- {
			err = count(ranges[rows[i].Table], rows[i-1].Entry)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	for i := known; i < len(tables); i++ {
		r := referencesOf(ranges[i])
		c.counts.Add(s.hiddenKey(i), r)
		counts = append(counts, r)
	}
	return counts, nil
}

// narrow returns a stack's tables. From the given number of oldest ones, it omits blocks with no
// name of the others.
func (c *TableCache) narrow(ctx context.Context, s stack, older int) ([]manifest.Table, error) {
	if !slices.ContainsFunc(s.tables[:older], func(t manifest.Table) bool { return len(t.Blocks) > maxGap }) {
		return s.tables, nil
	}
	// taken holds the position after the last block.
	narrowed, taken := make([]manifest.Table, older), make([]int, older)
	err := c.scan(ctx, s, s.tables[older:], func(name string, _ []manifest.RowVersion) error {
		for i, t := range s.tables[:older] {
			block, from := t.BlockOf(name), taken[i]
			if from == 0 || block-from > maxGap {
				from = block
			}
			if block >= taken[i] {
				narrowed[i].Blocks, taken[i] = append(narrowed[i].Blocks, t.Blocks[from:block+1]...), block+1
			}
		}
		return nil
	})
	return append(narrowed, s.tables[older:]...), err
}

// scan visits each name in some tables of a stack once, in order. A table can take thousands of
// requests, of which one may well fail. So it then goes on where it was, unless it has got no
// further since the last failure.
func (c *TableCache) scan(ctx context.Context, s stack, tables []manifest.Table, visit func(string, []manifest.RowVersion) error) error {
	var last string
	var left int64
	for _, t := range tables {
		left += int64(t.Size())
	}
	for {
		job, end := c.pacer.Begin(pacer.Deletion, max(left, 0), nil), time.Now().Add(jobTime)
		var visitErr error
		names, paused := 0, false
		paced := pacer.With(objstore.ReadOnce(ctx), job)
		err := manifest.EachVersion(paced, s.store, s.group, tables, last, func(name string, rows []manifest.RowVersion) bool {
			if visitErr = visit(name, rows); visitErr != nil {
				visitErr = fmt.Errorf("entry of %q: %w", name, visitErr)
				return false
			}
			last, left = name, left-int64(len(name)+len(rows[0].Entry))
			if names++; names%rowsPerYield == 0 {
				job.Yield()
				paused = names >= minRowsPerJob && time.Now().After(end)
			}
			return !paused
		})
		job.End()
		if visitErr != nil {
			return visitErr
		}
		if resume := paused || names > 0 && isOutage(err) && ctx.Err() == nil; !resume {
			return err
		}
	}
}

// count adds the ranges of a stream's entry, which is nil for a tombstone.
func count(ranges map[uint64]uint32, entry []byte) error {
	if entry == nil {
		return nil
	}
	e, err := stream.DecodeEntry(entry)
	if err != nil {
		return err
	}
	for _, object := range e.Objects() {
		ranges[object]++
	}
	return nil
}
