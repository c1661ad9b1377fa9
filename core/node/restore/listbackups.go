package restore

import (
	"context"
	"errors"
	"slices"

	"ursula/core/cold"
	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
)

// StoredBackup is a named backup as the store has it.
type StoredBackup struct {
	manifest.BackupID
	Partial    bool     // some groups have no part: the backup is being made or deleted, or was interrupted
	Unreadable error    // a part is damaged
	Missing    []string // sorted keys of the objects that it needs and the store lacks
}

// ListBackups returns the backups in a store, by name and time. It reads their tables, and no bytes of streams.
func ListBackups(ctx context.Context, b objstore.Conditional) ([]StoredBackup, error) {
	s := &source{bucket: b}
	if err := s.identify(ctx); err != nil {
		return nil, err
	}
	ids, err := manifest.Backups(ctx, b, 1)
	if err != nil {
		return nil, err
	}
	// All parts are read before the objects are listed: a part that is newer than the listing would seem to lack objects.
	all, parts := make([]StoredBackup, len(ids)), make([][]*manifest.BackupPart, len(ids))
	for i, id := range ids {
		all[i].BackupID = id
		of := &source{bucket: b, id: s.id, found: s.id.Groups, sizes: map[coldobject.ID]int64{}}
		switch err := of.readParts(ctx, id); {
		case err == nil:
			parts[i] = of.parts
		case errors.Is(err, errApart), errors.Is(err, objstore.ErrNotFound):
			all[i].Partial = true
		case errors.Is(err, manifest.ErrDamaged):
			all[i].Unreadable = err
		default:
			return nil, err
		}
	}
	inventory := cold.NewInventory(b)
	for i := range all {
		for _, part := range parts[i] {
			missing, err := inventory.Missing(ctx, &part.Root)
			if err != nil {
				return nil, err
			}
			all[i].Missing = append(all[i].Missing, missing...)
		}
		slices.Sort(all[i].Missing)
		all[i].Missing = slices.Compact(all[i].Missing)
	}
	return all, nil
}
