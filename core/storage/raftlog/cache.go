package raftlog

import (
	"bytes"
	"math/bits"
	"slices"

	"github.com/hashicorp/raft"
)

const (
	// cacheBytes limits the data in the caches of all logs together.
	cacheBytes = 8 << 20
	// cacheEntries limits the entries in one cache. A group has one entry in flight, and Raft reads
	// that entry and the one before it. The third is for a replication goroutine that runs late.
	cacheEntries = 3
)

// cacheShare returns the byte limit of each cache in a set of n logs. With fixed shares, idle
// groups cannot take the space of busy ones, and groups share no lock. The result changes only when
// n doubles.
func cacheShare(n int) int { return cacheBytes >> bits.Len(uint(n-1)) }

// cache holds the last entries of a log. Raft reads each entry right after storing it: twice for
// each follower on the leader, and once on each follower. The zero value caches no data.
type cache struct {
	entries []raft.Log // consecutive
	bytes   int
	limit   int
}

func (c *cache) get(index uint64, e *raft.Log) bool {
	for i := range c.entries {
		if c.entries[i].Index == index {
			*e = c.entries[i]
			return true
		}
	}
	return false
}

// add caches entries that were just appended.
func (c *cache) add(entries []*raft.Log) {
	for _, stored := range entries[max(0, len(entries)-cacheEntries):] {
		if n := len(c.entries); n > 0 && c.entries[n-1].Index+1 != stored.Index {
			c.clear()
		} else if n == cacheEntries {
			c.evict()
		}
		e := *stored
		if len(entries) > 1 {
			// The entries may share a request's buffer, and one entry would keep all of it alive.
			e.Data, e.Extensions = bytes.Clone(e.Data), bytes.Clone(e.Extensions)
		}
		c.entries = append(c.entries, e)
		c.bytes += cachedSize(&e)
	}
	c.trim()
}

func (c *cache) resize(limit int) {
	c.limit = limit
	c.trim()
}

func (c *cache) trim() {
	for c.bytes > c.limit {
		c.evict()
	}
}

func (c *cache) evict() {
	c.bytes -= cachedSize(&c.entries[0])
	c.entries = slices.Delete(c.entries, 0, 1)
}

func (c *cache) clear() { c.entries, c.bytes = nil, 0 }

func cachedSize(e *raft.Log) int { return cap(e.Data) + cap(e.Extensions) }
