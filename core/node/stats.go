package node

import (
	"ursula/core/base/pacer"
	"ursula/core/base/stats"
	"ursula/core/cold"
	"ursula/core/replication/forward"
	"ursula/core/replication/raftgroup"
	"ursula/core/storage/index"
	"ursula/core/storage/journal"
)

// Stats holds a node's gauges and counters.
type Stats struct {
	Groups  int
	Leading int
	Streams int
	Expired int   // streams in their grace period, not counted in Streams
	Hot     int64 // bytes of ring memory
	Pending int64 // unflushed bytes
	Objects int   // objects in the object store
	Cold    int64 // bytes in the object store

	StreamLimit int64 // Streams at which creations are refused; 0 if there is none
	// StreamUsage is the percentage of the nearest limit on creations that is used: the node's, or
	// a led group's.
	StreamUsage int64

	Cached  int64 // entries of streams in memory
	State   int64 // memory of these entries and of subscriptions
	Lists   int64 // memory of the lists of cold objects, and of the outboxes
	Index   index.Stats
	Repairs int64 // number of index repairs

	ClockJumps uint64 // jumps of the clock, and skews against other nodes

	JournalDisk  int64
	JournalLimit int64
	JournalLive  int64
	Journal      journal.Stats
	Flush        cold.FlushStats
	Damaged      int64 // reads of damaged cold objects

	Background []pacer.Usage
}

// Stats sums the statistics of all parts. It locks every replica briefly, and does not wait for the
// disk.
func (n *Node) Stats() Stats {
	s := Stats{
		Groups: len(n.groups.All()), ClockJumps: n.expiry.clock.jumps.Load(), StreamLimit: n.proposer.limit.current(),
		Flush: n.store.flusher.Stats(), Damaged: n.store.reader.Damaged(),
	}
	var backlog int64
	for _, g := range n.groups.All() {
		u := g.Engine.Replica().Usage()
		s.Streams += u.Streams
		s.Expired += u.Expired
		s.Hot += u.Memory
		s.Pending += u.Unflushed
		s.Objects += u.Objects
		s.Cold += u.ColdBytes
		if g.Engine.Leads() {
			s.Leading++
			backlog += u.Unflushed
			s.StreamUsage = max(s.StreamUsage, n.store.checkpointUsage(g.ID))
		}
	}
	if s.StreamLimit > 0 {
		s.StreamUsage = max(s.StreamUsage, 100*int64(s.Streams)/s.StreamLimit)
	}
	// The flusher cannot count while it waits for the store.
	n.options.Pacer.SetBacklog(pacer.Flush, backlog)
	s.Background = n.options.Pacer.Usage()
	if n.journal.logs != nil {
		s.JournalDisk, s.JournalLive = n.journal.logs.Held()
		s.JournalLimit = n.journal.currentLimit()
		s.Journal = n.journal.logs.Stats()
		s.Cached, _ = n.indexer.cache.Entries()
		s.State, s.Lists = n.indexer.cache.Memory(), n.indexer.cache.ListMemory()
		s.Index, s.Repairs = n.indexer.tables.Stats(), n.indexer.repairs.Load()
	}
	return s
}

// FurtherFiles returns how many file descriptors the node needs beyond OpenFiles: for its index,
// and for more journal shards than the default.
func (n *Node) FurtherFiles() int {
	return n.IndexTables() + segmentsOpen*max(n.Shards()-DefaultShards(), 0)
}

// IndexTables returns the number of tables in the stream index that hold a file descriptor. Unlike
// Stats, it is cheap.
func (n *Node) IndexTables() int {
	if n.indexer.tables == nil {
		return 0
	}
	return n.indexer.tables.OpenFiles()
}

// ClusterStats holds the gauges and counters of a cluster member.
type ClusterStats struct {
	Leaderless int // groups whose leader it does not know
	Elections  raftgroup.Elections
	Forward    forward.Stats
	ReadIndex  forward.ReadIndexStats
	Plans      forward.PlanStats // plans for groups without a replica on this node
}

// ClusterStats returns the statistics of all groups. It does not block.
func (n *Node) ClusterStats() ClusterStats {
	s := stats.Snapshot(&n.counts)
	for _, g := range n.groups.All() {
		if g.Raft == nil {
			continue
		}
		if id, _ := g.Raft.Leader(); id == "" {
			s.Leaderless++
		}
	}
	if n.host.readIndex != nil {
		s.ReadIndex = n.host.readIndex.Stats()
	}
	if n.plans != nil {
		s.Plans = n.plans.Stats()
	}
	return s
}
