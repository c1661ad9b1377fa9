package node

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"ursula/core/node/datadir"
	"ursula/core/node/replica"
	"ursula/core/replication/raftnode"
)

// deleteFiles deletes the log and the snapshots of a released replica that is not open. After an
// error deleteDropped tries again. The caller holds the group's lock in h.changing.
func (h *Host) deleteFiles(g *replica.Group) error {
	defer h.journal.compact()
	h.undeleted.Store(g.ID, g)
	if err := raftnode.Clear(g.Log); err != nil {
		return err
	}
	if err := g.Snapshots.Remove(); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := h.directory.SyncGroups(); err != nil {
		return err
	}
	h.undeleted.Delete(g.ID)
	return nil
}

// deleteDropped returns nil once no group has log entries or snapshots here without an open
// replica. Nothing else would remove deleted bytes from those.
func (h *Host) deleteDropped(ctx context.Context) error {
	folders, err := datadir.Groups(h.o.FS, h.o.Dir)
	for _, id := range h.journal.logs.Groups() {
		if failed := h.deleteIfDropped(ctx, id, slices.Contains(folders, id)); failed != nil {
			err = errors.Join(err, fmt.Errorf("files of group %d, which has no replica here: %w", id, failed))
		}
	}
	return err
}

func (h *Host) deleteIfDropped(ctx context.Context, id uint32, hasFolder bool) error {
	if err := h.changing.Lock(ctx, id); err != nil {
		return err
	}
	defer h.changing.Unlock(id)
	if g, failed := h.undeleted.Load(id); failed {
		return h.deleteFiles(g.(*replica.Group))
	}
	if !hasFolder || int(id) < h.id.Groups || h.groups.Get(id) != nil {
		return nil
	}
	// A start opens every other folder, so this is a child without a snapshot.
	if !h.lacksFirstState(id) {
		return errAwaitsParent
	}
	r, err := h.prepare(id)
	if err != nil {
		return err
	}
	if err := raftnode.Forget(r.raft.Stores()); err != nil {
		return err
	}
	return h.deleteFiles(r.g)
}
