package node

import (
	"fmt"
	"sync/atomic"
	"time"

	"ursula/core/cold/manifest"
)

const (
	// indexShare is the part of the available space that the index may take, together with the
	// copies that merges need. The rest is for Raft snapshots, tables that a split still shares,
	// and the growth of existing streams.
	indexShare = 0.75
	// minEntrySpace is the least disk space that a further stream is expected to take.
	minEntrySpace = 128
	// limitLifetime is how long a computed limit is used. Creations must not each visit all tables.
	limitLifetime = time.Second
)

// streamLimit decides how many streams a node may have. Its methods may be called concurrently, and
// do not block.
type streamLimit struct {
	fixed int64           // Options.MaxStreams; 0: no limit
	space func() indexUse // nil unless the limit rises above fixed as far as the disk allows

	computed atomic.Pointer[computedLimit]
}

type computedLimit struct {
	streams int64
	at      time.Time
}

// indexUse describes the disk that holds the stream index.
type indexUse struct {
	entries int64 // number of streams, including expired ones
	bytes   int64 // size of the tables in use
	// largest is the size of the largest group's tables. The journal refuses entries unless that
	// much stays free.
	largest int64
	free    int64 // including replaced tables, and apart from what the journal may take
}

// capacity returns how many entries fit, if further ones are like the present ones and are spread
// like them. It leaves room for two copies of the largest group: one that a merge writes, and one
// that it has replaced.
func (u indexUse) capacity() int64 {
	each, rewrite := float64(minEntrySpace), 1.0
	if u.bytes > 0 {
		each, rewrite = max(each, float64(u.bytes)/float64(max(u.entries, 1))), min(2*float64(u.largest)/float64(u.bytes), 1)
	}
	return int64(indexShare * float64(u.bytes+u.free) / (1 + rewrite) / each)
}

// current returns the limit, or 0 if there is none.
func (l *streamLimit) current() int64 {
	if l.fixed == 0 || l.space == nil {
		return l.fixed
	}
	last := l.computed.Load()
	if last == nil || time.Since(last.at) >= limitLifetime {
		last = &computedLimit{max(l.fixed, l.space().capacity()), time.Now()}
		l.computed.Store(last)
	}
	return last.streams
}

// exceededBy reports whether a number of streams is above the limit.
func (l *streamLimit) exceededBy(streams int64) bool {
	return l.fixed != 0 && streams > l.fixed && streams > l.current()
}

// explain says which limit a refused creation has met.
func (l *streamLimit) explain() string {
	limit := l.current()
	if limit != l.fixed {
		return fmt.Sprintf("the node's disk has room for about %d, which is the default of --max-streams", limit)
	}
	return fmt.Sprintf("--max-streams is %d, and all %[1]d are in use on the node", l.fixed)
}

// indexUse measures the disk of a node with an index. It takes the free space from the last check
// for disk pressure, because a scrape must not wait for a disk that hangs.
func (n *Node) indexUse() indexUse {
	streams, expired := countStreams(n.groups)
	stored, used := n.indexer.tables.Stats().Bytes, int64(0)
	for _, g := range n.groups.All() {
		used += g.Engine.Replica().IndexBytes()
	}
	used = min(used, stored) // groups share tables after a split
	return indexUse{
		entries: streams + expired,
		bytes:   used,
		largest: largestIndex(n.groups),
		// The tables that a merge has replaced stay only until the next snapshot.
		free: n.journal.free.Load() + stored - used - n.options.JournalBytes,
	}
}

// checkpointUsage returns how much of what its checkpoint can list a group has, in percent. From
// 100 on the group takes no further streams, whatever the node's limit is. Only a group that is not
// split gets that far. The result is 0 unless this node leads the group and writes checkpoints.
func (s *objectStore) checkpointUsage(group uint32) int64 {
	c := s.get(group)
	if c == nil {
		return 0
	}
	usage := 100 * c.listing.Load() / manifest.MaxListing
	if usage == 0 || !c.g.Engine.Leads() {
		return 0
	}
	return usage
}

// explainFullGroup says why a group takes no further streams, and what helps.
func explainFullGroup(group uint32, clustered bool) string {
	remedy := "a standalone node splits no groups: delete streams, or turn the node into a cluster"
	if clustered {
		remedy = "it is not split, as when one affinity key dominates it (see `ursula ctl cluster status`): " +
			"delete streams, or give new ones other affinity keys"
	}
	return fmt.Sprintf("group %d has as many as its checkpoint can list, and %s", group, remedy)
}
