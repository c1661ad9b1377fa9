package node

import (
	"path/filepath"

	"ursula/core/cold"
	"ursula/core/node/datadir"
	"ursula/core/replication/raftgroup"
	"ursula/core/storage/vfs"
)

// Budgets bound a node's memory apart from its hot bytes. Sizes are in bytes. The zero value suits
// a large machine.
type Budgets struct {
	// Ceiling is the most that the node can hold of what it cannot refuse: its journal, snapshots
	// and committed entries. Beyond that it fails with a *MemoryError. 0: no limit, and Replay and
	// Reads have no effect.
	Ceiling int64
	// Replay is the number of hot bytes above which groups take turns to replay their logs; see
	// raftgroup.Memory.
	Replay int64
	Reads  int64 // see raftgroup.MemoryOptions

	// Streams is the number of entries in memory at which writes are refused, unless other options
	// ask for more.
	Streams      int64
	LargeEntries int64 // like Streams, but limits the entries' stream.Excess
	Indexes      int64 // size of each of two caches: for the stream index and for object indexes
	Object       int64 // an object that compaction writes
	Fold         int64 // a fold that this node computes
	Logs         int64 // the Raft logs, while a leader keeps them for a follower
	CopyPages    bool  // see store.Page.Copy

	// Short reports whether the process is about to run out of memory. Large writes are refused
	// meanwhile. It must not block, and may be nil.
	Short func() bool
}

const (
	// Budgets.Logs is 1/logsShare of the Ceiling by default, or defaultLogs if there is none.
	logsShare   = 8
	defaultLogs = 512 << 20
)

// BudgetUse says how much of a budget is used.
type BudgetUse struct {
	Name        string
	Used, Limit int64
}

// BudgetUses returns the budgets that stored streams count against.
func (n *Node) BudgetUses() []BudgetUse {
	stats := n.Stats()
	uses := []BudgetUse{
		{"hot-bytes", stats.Pending, n.options.Watermarks.Reject},
		{"max-streams", int64(stats.Streams), stats.StreamLimit},
		{"streams in memory", stats.Cached, n.memory.maxEntries},
	}
	if cache := n.memory.cache; cache != nil {
		excess := cache.Excess()
		uses = append(uses, BudgetUse{"bytes of attributes and producers", excess.Idle + excess.Pinned, n.memory.maxExcess.Load()})
		uses = append(uses, BudgetUse{"bytes of state, with the lists of objects", stats.State + stats.Lists, n.options.Budgets.Ceiling})
	}
	return uses
}

// SubscriptionMemory returns the sum of stream.MetadataMemory over the node's replicas.
func (n *Node) SubscriptionMemory() int64 { return subscriptionMetadata{groups: n.groups}.used() }

// MemoryError says that a node cannot hold the unflushed bytes, stream entries and subscriptions of
// its groups, or the index of its journal.
type MemoryError struct {
	Enough int64 // bytes that hold all of the journal and the snapshots
}

// Error implements error.
func (*MemoryError) Error() string { return "not enough memory for the journal and the snapshots" }

// ceiling refuses what would exceed Budgets.Ceiling.
type ceiling struct {
	o      *Options
	budget *cold.Budget
	index  *indexer
}

// fits returns a *MemoryError unless the node can hold the given additional bytes.
func (c ceiling) fits(bytes int64) error { return c.fitsState(bytes, 0) }

// stateGrowth is the largest expected ratio of memory to stored size for stream entries and
// subscriptions.
const stateGrowth = 8

// fitsState is fits for bytes of data, and for the memory of stream entries and subscriptions that
// no replica has yet.
func (c ceiling) fitsState(bytes, state int64) error {
	if cache := c.index.cache; cache != nil {
		state += cache.Memory()
	}
	need := c.budget.Hot() + bytes + state
	if c.o.Budgets.Ceiling == 0 || need <= c.o.Budgets.Ceiling {
		return nil
	}
	stored := sizeOfFiles(c.o.FS, datadir.JournalPath(c.o.Dir))
	groups, _ := datadir.Groups(c.o.FS, c.o.Dir) // the estimate is only advisory
	for _, id := range groups {
		stored += sizeOfFiles(c.o.FS, datadir.GroupPath(c.o.Dir, id))
	}
	// Extrapolate from what has been loaded.
	growth := 1 + (stateGrowth-1)*float64(state)/float64(need)
	return &MemoryError{Enough: max(need, int64(growth*float64(stored))) + 2*largestEntry}
}

// largestEntry bounds the entries that reach a follower.
const largestEntry = 64 << 20

func sizeOfFiles(files vfs.FS, dir string) (total int64) {
	names, _ := files.List(dir)
	for _, name := range names {
		if f, err := files.Open(filepath.Join(dir, name)); err == nil {
			size, _ := f.Size()
			total += size
			_ = f.Close()
		}
	}
	return total
}

// replayMemory returns raftgroup.Options.Memory.
func (c ceiling) replayMemory() *raftgroup.Memory {
	b := &c.o.Budgets
	if b.Ceiling == 0 {
		return nil
	}
	return raftgroup.NewMemory(raftgroup.MemoryOptions{Reads: b.Reads, Scarce: func() bool { return c.budget.Hot() > b.Replay }, Fits: c.fits})
}
