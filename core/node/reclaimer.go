package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"ursula/core/node/replica"
)

const (
	// A rewrite or a snapshot must free more than 1/reclaimShare of a group's index.
	reclaimShare = 32
	// reclaimPauseFactor is the pause after a round, as a multiple of the round's duration.
	reclaimPauseFactor = 3
	// reclaimCheck is the least pause between two rounds.
	reclaimCheck = time.Second
)

// reclaimer frees the space of deleted streams in the index while the disk is short of it.
// Otherwise that waits for a merge of the oldest table, or for the daily scrub. The journal keeps
// enough space free for it: see largestIndex. Only indexer.runMerges uses it.
type reclaimer struct {
	groups  *replica.Set
	free    func() (int64, error)
	compact func(ctx context.Context, g *replica.Group, rewrite bool) error

	next   time.Time // time of the next round
	spaces map[uint32]indexSpace
}

// indexSpace is what a rewrite of a group's index would do at some position of its log and of its
// manifest.
type indexSpace struct {
	applied, checkpoint uint64
	kept, freed         int64
}

// reclaim rewrites each index if that frees enough and the new table fits on the disk. A skipped
// index qualifies later, when others have shrunk or more of its streams are deleted.
func (r *reclaimer) reclaim(ctx context.Context) error {
	began := time.Now()
	if began.Before(r.next) {
		return nil
	}
	var errs []error
	for _, g := range r.groups.All() {
		if ctx.Err() != nil || g.Engine.Replica().Err() != nil {
			continue
		}
		if err := r.reclaimGroup(ctx, g); err != nil && g.IsOpen() {
			errs = append(errs, fmt.Errorf("free space in the index of group %d: %w", g.ID, err))
		}
	}
	r.next = time.Now().Add(max(reclaimPauseFactor*time.Since(began), reclaimCheck))
	return errors.Join(errs...)
}

func (r *reclaimer) reclaimGroup(ctx context.Context, g *replica.Group) (err error) {
	if g.Raft.Replaced() > g.Engine.Replica().IndexBytes()/reclaimShare {
		if err := r.compact(ctx, g, false); err != nil {
			return err
		}
	}
	space := indexSpace{applied: g.Raft.Applied(), checkpoint: g.Engine.Replica().Backlog().Checkpoint()}
	if known, ok := r.spaces[g.ID]; ok && known.applied == space.applied && known.checkpoint == space.checkpoint {
		space = known
	} else {
		state := g.Engine.Replica().Freeze()
		space.kept, space.freed, err = state.IndexSpace()
		state.Release()
		if err != nil {
			return err
		}
		r.spaces[g.ID] = space
	}
	if space.freed <= (space.kept+space.freed)/reclaimShare {
		return nil
	}
	// The old tables stay until a snapshot names the new one, so both must fit.
	if free, err := r.free(); err != nil || free < space.kept+g.Snapshots.Size() {
		return err
	}
	if err := r.compact(ctx, g, true); err != nil {
		return err
	}
	space.freed = 0
	r.spaces[g.ID] = space
	return nil
}
