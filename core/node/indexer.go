package node

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"math"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"ursula/core/base/backoff"
	"ursula/core/base/dirty"
	"ursula/core/base/feature"
	"ursula/core/base/iolock"
	"ursula/core/node/datadir"
	"ursula/core/node/replica"
	"ursula/core/replication/group"
	"ursula/core/storage/index"
	"ursula/core/stream"
)

const (
	// entryBytes estimates the memory of a stream entry. A stream with unflushed bytes counts as at
	// least this size, as its entry is pinned.
	entryBytes = stream.EntryBytes
	// minEntryLimit is the default of Budgets.Streams.
	minEntryLimit = 1 << 20
	// minExcessLimit is the default of Budgets.LargeEntries.
	minExcessLimit = 64 << 20
	// maxBatch bounds stream.Index.Batch, because many groups are read at the same time.
	maxBatch = 1 << 14
	// maxOpenTables limits the file descriptors of the index. Reading a block of another table
	// takes an open and a close more.
	maxOpenTables = 128
	// saveRows is the number of rows in new tables at which a group takes a snapshot.
	saveRows = 4096
	// saveBytes does the same for the bytes of large entries, which a start would have to hold in
	// memory, and of replaced tables.
	saveBytes = 1 << 20
	// indexCheck is the poll interval of an idle indexer.
	indexCheck = time.Minute
	// indexPause is the least time between two polls, so that a small cache does not cause a new
	// table for each request.
	indexPause = 100 * time.Millisecond
	// progressEvery is the time between two log lines about large snapshots that are being read.
	progressEvery = 2 * time.Second
)

// indexer keeps the node's cache of stream entries within its limit, and maintains the stream
// index.
type indexer struct {
	groups   *replica.Set
	proposer *proposer
	store    *objectStore
	log      *slog.Logger

	tables *index.Store // nil unless the engine is RaftWAL, and so is cache
	cache  *group.Cache

	free       func() (int64, error) // returns the free disk space
	lowOnSpace func() bool
	reclaimer  reclaimer
	keeper     keeper
	maxSaved   int64 // limit on the unflushed bytes in all snapshots; 0 means none
	// spilled holds, by group, the stream.Excess (an int64) that shrinkCache has freed since the
	// last save.
	spilled sync.Map
	tasks   *indexTasks // failing tasks of the run goroutine

	spilling iolock.Mutex // held during a spill, and while a merge begins or ends
	// maxSpillMerge is how many bytes of tables a spill may merge. It equals the cache size, so
	// that the spill ends before the cache overflows.
	maxSpillMerge int64
	beingMerged   stream.Table  // see stream.SpillOptions.Leave; guarded by spilling
	merging       chan struct{} // see takeTurn
	mergesDue     chan struct{} // wakes runMerges

	repairs  atomic.Int64
	damaged  atomic.Bool               // a table has failed since the last poll
	reported atomic.Pointer[time.Time] // when progress was last logged
}

// open prepares the index. It does not touch the disk.
func (x *indexer) open(o *Options, memory ceiling, urgency func() float64, keepBudget func() int64) {
	x.tables = index.New(index.Options{
		FS:         o.FS,
		Dir:        datadir.IndexPath(o.Dir),
		MaxOpen:    maxOpenTables,
		CacheBytes: o.Budgets.Indexes,
		Pacer:      o.Pacer,
		Urgency:    urgency,
		Released:   func() { x.cache.Wake() },
		Failed: func(error) {
			x.damaged.Store(true)
			x.cache.Wake()
		},
	})
	x.free = func() (int64, error) { return o.FS.Free(o.Dir) }
	x.reclaimer = reclaimer{groups: x.groups, free: x.free, compact: x.compact, spaces: make(map[uint32]indexSpace)}
	x.keeper = keeper{groups: x.groups, budget: keepBudget, most: o.CacheStreams / 2, known: make(map[*stream.LargeEntry]*keptEntry)}
	x.tasks, x.merging, x.mergesDue = newIndexTasks(x.log), make(chan struct{}, 1), make(chan struct{}, 1)
	x.maxSpillMerge = int64(o.CacheStreams) * entryBytes
	x.cache = group.NewCache(&stream.Index{Tables: x.tables, Batch: min(o.CacheStreams, maxBatch), Progress: x.progress, Fits: memory.fitsState}, o.CacheStreams)
	x.maxSaved = o.Budgets.Replay
}

// progress logs how far a portable snapshot has been read: one of an earlier release, or one from
// another node.
func (x *indexer) progress(group uint32, streams int) {
	if last := x.reported.Load(); (last == nil || time.Since(*last) >= progressEvery) && x.reported.CompareAndSwap(last, new(time.Now())) {
		x.log.Info("moving the streams of a snapshot to the index", "group", group, "streams", streams)
	}
}

// run works until ctx ends. All replicas that have a snapshot on disk must be open.
func (x *indexer) run(ctx context.Context) {
	for cleaned := false; ctx.Err() == nil; {
		x.tasks.begin()
		cleaned = cleaned || x.tasks.try(ctx, indexTask{name: "delete the tables of earlier starts"}, x.tables.Clean)
		x.cache.ResetBaseline()
		x.store.flusher.Kick() // the bytes of many small streams may be due
		x.heal(ctx)
		x.shrinkCache(ctx)
		keeps := x.keeper.review()
		x.upgrade(ctx)
		for _, g := range x.groups.All() {
			if x.saveDue(g) {
				x.tasks.try(ctx, indexTask{"take a snapshot", g}, func() error { return x.saveGroup(ctx, g) })
			}
		}
		x.tasks.try(ctx, indexTask{name: "delete unused tables"}, x.tables.Sweep)
		dirty.Wake(x.mergesDue)
		check := x.tasks.end()
		if keeps {
			check = min(check, keepFor)
		}
		if x.lowOnSpace() {
			check = min(check, reclaimCheck)
		}
		select {
		case <-ctx.Done():
		case <-x.cache.Woken():
		case <-time.After(check):
		}
		_ = backoff.Sleep(ctx, indexPause)
	}
}

// heal triggers the repair of damaged replicas, which runs before they apply their next entry.
func (x *indexer) heal(ctx context.Context) {
	if !x.damaged.Swap(false) {
		return
	}
	for _, g := range x.groups.All() {
		intact := x.tasks.try(ctx, indexTask{"repair", g}, func() error {
			if !g.Raft.Heal() {
				return nil
			}
			_ = x.proposeNoop(ctx, g) // the next attempt checks the result
			return errors.New("the replica is being repaired")
		})
		if !intact {
			x.damaged.Store(true)
		}
	}
}

// shrinkCache spills the groups with the most idle entries until the cache is within its limits.
//
// A group that is committing a cold object comes last, and is spilled only if the cache is
// overfull. The spill would evict the entries that the commit has loaded, and the group's log would
// stall while thousands of them are read again.
func (x *indexer) shrinkCache(ctx context.Context) {
	if !x.cache.Full() {
		return
	}
	loads, excess := make(map[*replica.Group]float64), make(map[*replica.Group]int64)
	for _, g := range x.groups.All() {
		g.View(func(m *stream.Machine) {
			if m.Err() == nil {
				loads[g], excess[g] = x.cache.Load(m), m.Excess().Idle
			}
		})
	}
	spillIf := func(g *replica.Group, needed bool) {
		if loads[g] > 0 && needed && x.tasks.try(ctx, indexTask{"spill", g}, func() error { return x.spill(g) }) {
			x.spilled.Store(g.ID, x.spilledExcess(g)+excess[g])
		}
	}
	order := slices.SortedFunc(slices.Values(x.groups.All()), func(a, b *replica.Group) int { return cmp.Compare(loads[b], loads[a]) })
	var committing []*replica.Group
	for _, g := range order {
		if c := x.store.get(g.ID); c != nil && c.commits.Load() > 0 {
			committing = append(committing, g)
		} else {
			spillIf(g, x.cache.Full())
		}
	}
	for _, g := range committing {
		spillIf(g, x.cache.Overfull())
	}
	if len(committing) > 0 && x.cache.Full() {
		x.cache.Wake()
	}
}

// largestExcess returns about the excess of the largest entry that is idle or pinned.
func (x *indexer) largestExcess() (largest int64) {
	for _, g := range x.groups.All() {
		largest = max(largest, g.Engine.Replica().LargestExcess())
	}
	return largest
}

func (x *indexer) spilledExcess(g *replica.Group) int64 {
	stored, _ := x.spilled.Load(g.ID)
	bytes, _ := stored.(int64)
	return bytes
}

// movable returns how many entries of a group may change at once without taking the space for
// rewriting an index. Each may be written twice, to a snapshot and to a table, before its old row
// is freed.
func (x *indexer) movable(id uint32) int {
	g := x.groups.Get(id)
	if g == nil || x.cache == nil {
		return math.MaxInt
	}
	bytes := 2 * g.Engine.Replica().IndexBytes()
	free, err := x.free()
	available := max(free-largestIndex(x.groups)-x.cache.Excess().Idle, 0)
	if err != nil || available >= bytes {
		return math.MaxInt
	}
	var streams int
	g.View(func(m *stream.Machine) { streams = m.Streams() })
	return int(float64(streams) * float64(available) / float64(bytes))
}

// compact deletes the tables that a replica has replaced. With rewrite it first replaces all of
// them.
func (x *indexer) compact(ctx context.Context, g *replica.Group, rewrite bool) error {
	if rewrite {
		if err := x.rewrite(ctx, g); err != nil {
			return err
		}
	}
	return errors.Join(x.saveGroup(ctx, g), x.tables.Sweep())
}

// spill moves a replica's idle entries to the index. It leaves large tables to runMerges.
func (x *indexer) spill(g *replica.Group) error {
	x.spilling.Lock()
	defer x.spilling.Unlock()
	o := x.spillOptions(g)
	o.MaxMergeBytes, o.Leave = min(cmp.Or(o.MaxMergeBytes, math.MaxInt64), x.maxSpillMerge), x.beingMerged
	o.KeepAbove = keepAbove
	return g.Engine.Replica().Spill(o)
}

// upgrade raises the feature version of the groups that have tables, which snapshots can name from
// version 2 on. Otherwise an idle group of an earlier release would be read in full at each start.
func (x *indexer) upgrade(ctx context.Context) {
	for _, g := range x.groups.All() {
		var has bool
		if g.Leads() && g.FeatureVersion() < feature.Index {
			g.View(func(m *stream.Machine) { has = m.HasTables() })
		}
		if has {
			x.tasks.try(ctx, indexTask{"raise the feature version", g}, func() error { return x.proposeNoop(ctx, g) })
		}
	}
}

func (x *indexer) proposeNoop(ctx context.Context, g *replica.Group) error {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	return x.proposer.Do(ctx, g.ID, &stream.Command{Op: stream.OpSweep})
}

// save takes the snapshots that are due, also those that have just failed.
func (x *indexer) save(ctx context.Context) (err error) {
	for _, g := range x.groups.All() {
		if ctx.Err() == nil && x.saveDue(g) {
			err = errors.Join(err, x.saveGroup(ctx, g))
		}
	}
	return err
}

// saveDue reports whether a group's tables differ much from those that its last snapshot names.
func (x *indexer) saveDue(g *replica.Group) bool {
	rows := g.Raft.Unsaved()
	return rows >= saveRows || rows > 0 && x.spilledExcess(g) >= saveBytes || g.Raft.Replaced() >= saveBytes || x.behindStore(g) || x.savesFlushed(g)
}

func (x *indexer) saveGroup(ctx context.Context, g *replica.Group) error {
	index := g.Raft.Applied()
	if err := g.Raft.Save(ctx); err != nil {
		if !g.IsOpen() {
			return nil
		}
		return err
	}
	if c := x.store.get(g.ID); c != nil {
		c.saved.Store(index)
	}
	x.spilled.Delete(g.ID)
	return nil
}

// savesFlushed reports whether a group's snapshot must be replaced for the sake of memory.
// Snapshots are taken at different times, so together they can have far more unflushed bytes than
// the node ever held at once, and a start loads them all.
func (x *indexer) savesFlushed(g *replica.Group) bool {
	groups, flushed, total := x.groups.All(), g.Raft.SavedUnflushed(), int64(0)
	g.View(func(m *stream.Machine) { flushed -= m.Unflushed() })
	if x.maxSaved == 0 || flushed <= x.maxSaved/int64(4*max(len(groups), 1)) {
		return false
	}
	for _, each := range groups {
		total += each.Raft.SavedUnflushed()
	}
	return total > x.maxSaved
}

// behindStore reports whether a standalone node has no snapshot of a group's last checkpoint. The
// checkpoint can only repair an index that is not older than itself.
func (x *indexer) behindStore(g *replica.Group) (behind bool) {
	if c := x.store.get(g.ID); c != nil && !x.groups.Clustered() && g.Engine.Replica().Backlog().Checkpoint() > c.saved.Load() {
		g.View(func(m *stream.Machine) { behind = m.HasTables() && m.Err() == nil })
	}
	return behind
}

// purgeWait is how long purge waits for readers of old tables.
const purgeWait = 10 * time.Second

// purge returns nil once the given tables are deleted.
func (x *indexer) purge(ctx context.Context, tables []uint64) error {
	waiting, cancel := context.WithTimeout(ctx, purgeWait)
	defer cancel()
	for pauses := (backoff.Backoff{First: 100 * time.Millisecond}); ; {
		if pauses.Failures > 0 {
			runtime.GC() // for the tables of splits and of dropped replicas, which nobody releases
		}
		if err := x.tables.Clean(); err != nil || !slices.ContainsFunc(tables, x.tables.Has) {
			return err
		}
		if backoff.Sleep(waiting, pauses.Next()) != nil {
			return errors.New("old tables of the stream index are still in use")
		}
	}
}
