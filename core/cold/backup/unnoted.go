package backup

import (
	"context"
	"slices"

	"ursula/core/cold/deletion"
	"ursula/core/cold/manifest"
)

// unnotedState is Status.Damage of a backup that has parts in the store, but no notes.
const unnotedState = "incomplete: it was unfinished at a restore, and keeps objects until you delete it"

// unnoted returns the backups that have parts in the store, but are not among the noted ones. A
// restore notes no backup that the old cluster had not finished creating or deleting. Its parts
// keep their objects all the same, and DeleteBackup removes them.
func (m *Manager) unnoted(ctx context.Context, noted []Status) ([]Status, error) {
	stored, err := manifest.Backups(ctx, m.Store, 1)
	if err != nil {
		return nil, err
	}
	stored = slices.DeleteFunc(stored, deletion.IsSaved) // the groups note these later
	stored = without(stored, noted)
	if len(stored) == 0 {
		return nil, nil
	}
	// A backup may have been created between the first reading of the notes and the listing.
	notedNow, err := m.Backups(ctx)
	if err != nil {
		return nil, err
	}
	var found []Status
	for _, id := range without(stored, notedNow) {
		found = append(found, Status{Name: id.Name, Request: id.Request, Damage: unnotedState})
	}
	return found, nil
}

// without removes the given backups from ids.
func without(ids []manifest.BackupID, backups []Status) []manifest.BackupID {
	for _, s := range backups {
		known := manifest.BackupID{Name: s.Name, Request: s.Request}
		ids = slices.DeleteFunc(ids, func(id manifest.BackupID) bool { return id == known })
	}
	return ids
}
