package stores

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"ursula/control/stores/moving"
	"ursula/core/cold/coldobject"
	"ursula/core/cold/deletion"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
	"ursula/core/objstore/peerstore"
)

// leaderTimeout bounds a migration's wait for a group's leader. The migration tries again later.
const leaderTimeout = 30 * time.Second

// migration copies the objects of one former store.
type migration struct {
	*moving.Store
	from objstore.Location
	// objects is the former store, including the objects that moving.Store hides.
	objects   objstore.Store
	documents objstore.Conditional // the uncached former store; nil for the data directory
	// retired means that the former store is not needed any more, and the History says so.
	retired atomic.Bool
}

func (m *Manager) moveOptions(from objstore.Location, former, current objstore.Store) moving.Options {
	o := moving.Options{
		Current:     current,
		Former:      former,
		FormerFirst: !from.Shared(),
		MaxObject:   peerstore.DefaultMaxObject,
		Pacer:       m.options.Pacer,
		Owns:        manifest.IsStoreKey,
		Moves:       isColdObject,
		Backups:     manifest.BackupsPrefix,
		Report:      m.Auditor.Report,
		First: func(key string) bool { // each member starts with the groups that it leads
			id, _ := coldobject.ParseKey(key)
			return m.node.Leads(id.Group)
		},
		Logger: m.options.Log.With("from", from.String(), "to", m.options.Store.String()),
	}
	if m.claim != nil {
		o.BackupPrefixes = []string{coldobject.PrivatePrefix, manifest.BackupsPrefix}
	}
	if from.Shared() && m.Peers != nil {
		o.Needed = func() bool { return !m.Peers.abandoned(from.URL) }
	}
	return o
}

// ofDeletedBackup implements moving.Options.Deleted. It is false for a part that this cluster
// cannot have put into the current store: that may be an archive of "ursula ctl backup copy", named
// in --cold by mistake.
func (m *Manager) ofDeletedBackup(ctx context.Context, former objstore.Store, key string) (bool, error) {
	id, group, ok := manifest.ParseBackupKey(key)
	if !ok {
		return false, nil
	}
	if !m.History.Reused() || deletion.IsSaved(id) {
		// A saved backup has its parts before its notes.
		if _, err := former.Stat(ctx, key); errors.Is(err, objstore.ErrNotFound) {
			return false, nil
		} else if err != nil {
			return false, err
		}
	}
	if int(group) >= m.node.Groups() {
		// This happens after a restore of an earlier state, which notes the backup in all its
		// groups.
		group = 0
	}
	ctx, cancel := context.WithTimeout(ctx, leaderTimeout)
	defer cancel()
	kept, err := m.node.KeepsBackup(ctx, group, id)
	if err != nil {
		return false, fmt.Errorf("ask group %d for the backup %s: %w", group, id.Name, err)
	}
	return !kept, nil
}

// migrated reports whether the current store has every object.
func (m *Manager) migrated() bool {
	return !m.opened.Load() || !slices.ContainsFunc(m.migrations, func(mv *migration) bool { return !mv.Stats().Done })
}

// Remaining counts the objects that are still to come from former stores. Each store that is still
// needed counts at least one, also before it has been listed, and while only backups or checkpoints
// are missing.
func (m *Manager) Remaining() (n int64) {
	for _, mv := range m.migrations {
		if !mv.retired.Load() {
			n += max(mv.Stats().Left, 1)
		}
	}
	return n
}
