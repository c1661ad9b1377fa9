package stores

import (
	"context"
	"errors"
	"fmt"

	"ursula/core/cold/manifest"
	"ursula/core/objstore"
)

// refuseUnmarkedCopy returns an error that wraps manifest.ErrForeign if the configured store is a
// copy of backups that release 0.2 made. Such a copy has the cluster's own identity, without
// StoreIdentity.Copy, so the node would accept it and delete its objects as orphans.
//
// The cluster's own store can look the same after damage, or early in a migration. So a store that
// this node or another member has used is no copy.
func (m *Manager) refuseUnmarkedCopy(ctx context.Context) error {
	l := m.options.Store
	if m.History.Knows(l.URL) {
		return nil
	}
	if is, err := looksLikeUnmarkedCopy(ctx, m.documents); err != nil || !is {
		return err
	}
	if m.Peers != nil && m.Peers.userOfStore(ctx) != "" {
		return nil
	}
	return fmt.Errorf("%w: %s has backups but no checkpoints, so it is a store of copied backups: "+
		"restore from it, or choose another bucket or prefix for --cold", manifest.ErrForeign, l)
}

// looksLikeUnmarkedCopy reports whether a store has an identity of release 0.2 and backups, but
// neither a heartbeat nor the root of an initial group.
func looksLikeUnmarkedCopy(ctx context.Context, store objstore.Conditional) (bool, error) {
	id, err := manifest.ReadIdentity(ctx, store)
	if err != nil || id.Compress {
		return false, err
	}
	traces := []string{manifest.HeartbeatKey}
	for group := range uint32(id.Groups) {
		traces = append(traces, manifest.RootKey(group))
	}
	for _, key := range traces {
		if _, err := store.Stat(ctx, key); !errors.Is(err, objstore.ErrNotFound) {
			return false, err
		}
	}
	backups, err := manifest.Backups(ctx, store, 1)
	return len(backups) > 0, err
}
