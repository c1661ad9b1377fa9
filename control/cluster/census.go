package cluster

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"ursula/control/placement"
	"ursula/core/base/backoff"
	"ursula/core/base/dirty"
	"ursula/core/replication/group"
)

const (
	// censusRetry follows a failure.
	censusRetry = 10 * time.Second
	// censusAge is how long a census holds at most. Streams can be replaced by others while the
	// group keeps its size.
	censusAge = 24 * time.Hour
)

// countedReplica is what a census needs of a group.Replica.
type countedReplica interface {
	Load(now time.Time) group.Load
	Census(ctx context.Context) (group.Census, error)
}

// censuses finds out whether a split would divide the groups that this node leads. It reads a group
// only if that may be too large, and remembers the result.
type censuses struct {
	replica func(id uint32) countedReplica // returns nil if there is none
	now     func() time.Time
	log     *slog.Logger
	due     *dirty.Set[uint32]

	mu    sync.Mutex
	taken map[uint32]census
}

// census is a result, with the state of the group at its end.
type census struct {
	placement.Census
	load group.Load
	at   time.Time
}

func newCensuses(replica func(uint32) countedReplica, now func() time.Time, log *slog.Logger) *censuses {
	return &censuses{replica: replica, now: now, log: log, due: dirty.NewSet[uint32](), taken: make(map[uint32]census)}
}

// sizeOf returns upper bounds on a group's size, which are known without a census.
func sizeOf(l group.Load) placement.Size {
	return placement.Size{Streams: l.Streams, EntryBytes: l.MaxEntryBytes, Bytes: l.Bytes}
}

// verdict returns what is known of a group with the given load, and asks for a census if that is
// due. It does not block.
func (c *censuses) verdict(id uint32, l group.Load) placement.Verdict {
	v, due := c.lookUp(id, l)
	if due {
		c.due.Mark(id)
	}
	return v
}

func (c *censuses) lookUp(id uint32, l group.Load) (v placement.Verdict, due bool) {
	if !sizeOf(l).TooLarge() {
		return v, false
	}
	c.mu.Lock()
	last, known := c.taken[id]
	c.mu.Unlock()
	if !known || last.load.Share != l.Share {
		return v, true
	}
	v = last.Verdict(l.Streams)
	if !sizeOf(last.load).Near(sizeOf(l)) || time.Since(last.at) > censusAge {
		// The last census is good enough for the status, but not for a split.
		return placement.Verdict{DominantKey: v.DominantKey}, true
	}
	return v, false
}

// run takes the censuses that are due, one at a time, until ctx ends.
func (c *censuses) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-c.due.Kicked():
		}
		for _, id := range slices.Sorted(maps.Keys(c.due.Take())) {
			if err := c.take(ctx, id); err != nil && ctx.Err() == nil {
				c.log.Warn("cannot count the streams of a large group; trying again", "group", id, "error", err)
				_ = backoff.Sleep(ctx, censusRetry)
			}
		}
	}
}

// take takes a group's census if that is still due. It discards the result if the group splits
// meanwhile.
func (c *censuses) take(ctx context.Context, id uint32) error {
	r := c.replica(id)
	if r == nil {
		return nil
	}
	first := r.Load(c.now())
	if _, due := c.lookUp(id, first); !due {
		return nil
	}
	count, err := r.Census(ctx)
	last := r.Load(c.now())
	if err != nil || last.Share != first.Share {
		return err
	}
	result := placement.Census{
		Streams:    placement.Portion(count.Streams),
		EntryBytes: placement.Portion(count.EntryBytes),
		Bytes:      placement.Portion(count.Bytes),
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.taken[id] = census{result, last, time.Now()}
	return nil
}
