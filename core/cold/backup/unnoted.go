package backup

import (
	"context"
	"slices"

	"ursula/core/cold/backup/complete"
	"ursula/core/cold/deletion"
	"ursula/core/cold/manifest"
)

// unnotedState is Status.Damage of a backup that has parts in the store, but no notes.
const unnotedState = "incomplete: it was unfinished at a restore, and keeps objects until you delete it"

// unnoted returns the unfinished backups that have parts in the store, but are not among the noted
// ones. A restore notes no backup that the old cluster had not finished creating or deleting. Its
// parts keep their objects all the same, and DeleteBackup removes them.
//
// It omits one that has the name of a noted backup, which DeleteBackup would remove instead.
func (m *Manager) unnoted(ctx context.Context, noted []Status) ([]Status, error) {
	stored, err := manifest.Backups(ctx, m.Store, 1)
	if err != nil {
		return nil, err
	}
	stored = slices.DeleteFunc(stored, deletion.IsSaved) // the groups note these later
	stored = withoutNames(stored, noted)
	if len(stored) == 0 {
		return nil, nil
	}
	// A backup may have been created between the first reading of the notes and the listing.
	notedNow, err := m.Backups(ctx)
	if err != nil {
		return nil, err
	}
	store, err := manifest.ReadIdentity(ctx, m.Store)
	if err != nil {
		return nil, err
	}
	var found []Status
	for _, id := range withoutNames(stored, notedNow) {
		verdict, err := complete.Judge(ctx, m.Store, store, id)
		if err != nil || verdict.Partial == nil {
			continue // it is not known to be unfinished
		}
		written, lacking := len(verdict.Parts), max(len(complete.Lacking(store, verdict.Parts)), 1)
		found = append(found, Status{
			Name: id.Name, Request: id.Request, Groups: written, Of: written + lacking, Damage: unnotedState,
		})
	}
	return found, nil
}

// withoutNames removes from ids those that have the name of one of the given backups.
func withoutNames(ids []manifest.BackupID, backups []Status) []manifest.BackupID {
	return slices.DeleteFunc(ids, func(id manifest.BackupID) bool {
		return slices.ContainsFunc(backups, func(s Status) bool { return s.Name == id.Name })
	})
}
