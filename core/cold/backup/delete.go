package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"ursula/core/cold"
	"ursula/core/cold/audit"
	"ursula/core/cold/deletion"
	"ursula/core/cold/manifest"
	"ursula/core/stream"
)

// lastDeletedKey is the metadata entry of firstGroup that names the backup that was deleted last.
// Each deletion replaces it by compare-and-set, so two of them cannot count on each other's copy.
const lastDeletedKey = "cluster/backup-deleted"

// DeleteBackup asks the leaders of all groups to delete their parts of a backup. It does so by
// marking the backup's note in each group as Gone. It returns once all notes are marked, without
// waiting for the deletions. It does not affect a backup whose creation begins meanwhile.
func (m *Manager) DeleteBackup(ctx context.Context, name string) error {
	return m.deleteIf(ctx, name, func(context.Context, string) error { return nil })
}

// DeleteUnlessLastCopy is like DeleteBackup, but first verifies the objects that replace the
// backup's own. It then refuses what CheckDeletion refuses, and the last readable backup beside
// unreadable ones. No other backup is deleted in between.
//
// If the reads take more than a few seconds, it returns ErrVerifying, and they go on.
func (m *Manager) DeleteUnlessLastCopy(ctx context.Context, name string) error {
	var checked manifest.BackupID
	err := m.deleteIf(ctx, name, func(ctx context.Context, name string) (err error) {
		var found findings
		if checked, found, err = m.verifyFor(ctx, name); err != nil {
			return err
		}
		if err := m.checkDeletion(ctx, name, found.damage); err != nil {
			return err
		}
		return m.checkLastReadable(ctx, name, found)
	})
	if err == nil || errors.Is(err, audit.ErrLastCopy) {
		m.checks.forget(checked) // a repair may follow a refusal
	}
	return err
}

// verifyFor returns the finished backup of a name, and the findings for its deletion. Like
// rotation, it verifies nothing for an unfinished one.
func (m *Manager) verifyFor(ctx context.Context, name string) (id manifest.BackupID, found findings, _ error) {
	if m.Store == nil {
		return id, found, nil
	}
	all, err := m.finished(ctx)
	own := slices.IndexFunc(all, func(s Status) bool { return s.Name == name })
	if own < 0 {
		return id, found, err
	}
	id = all[own].id()
	found, err = m.verifyReplacements(ctx, id)
	if err != nil && !errors.Is(err, ErrVerifying) && !errors.Is(err, audit.ErrLastCopy) {
		err = fmt.Errorf("cannot verify the objects that replace backup %s (--accept-loss skips the check): %w", name, err)
	}
	return id, found, err
}

func (m *Manager) deleteIf(ctx context.Context, name string, check func(context.Context, string) error) error {
	mark, err := m.markFor(ctx, name)
	if err != nil {
		return err
	}
	for {
		last, err := m.Groups.Metadata(ctx, firstGroup, lastDeletedKey)
		if err != nil {
			return err
		}
		guard := &stream.MetadataBatch{
			Checks: []stream.MetadataCheck{{Key: lastDeletedKey}},
			Sets:   []stream.MetadataSet{{Key: lastDeletedKey, Value: []byte(name)}},
		}
		if len(last) > 0 {
			guard.Checks[0].Version = last[0].Version
		}
		if err := check(ctx, name); err != nil {
			return err
		}
		if err := m.update(ctx, name, guard, mark); !errors.Is(err, stream.ErrMetadataConflict) {
			return err
		}
	}
}

// markFor returns the change that deletes the backup which has a name now.
func (m *Manager) markFor(ctx context.Context, name string) (change, error) {
	all, err := m.Backups(ctx)
	if err != nil {
		return nil, err
	}
	// There are several if members of an earlier release have each created a part of the notes.
	var requests []string
	for _, s := range all {
		if id := s.id(); s.Name == name && deletion.IsSaved(id) {
			return markAllGone(id), nil // not all groups may have adopted it
		} else if s.Name == name {
			requests = append(requests, s.Request)
		}
	}
	if len(requests) > 0 {
		return markGone(requests...), nil
	}
	// A backup that is in the store but has no notes keeps objects too. The oldest goes first.
	if m.Store != nil {
		stored, err := manifest.Backups(ctx, m.Store, 1)
		if err != nil {
			return nil, err
		}
		if i := slices.IndexFunc(stored, func(id manifest.BackupID) bool { return id.Name == name }); i >= 0 {
			return markAllGone(stored[i]), nil
		}
	}
	return nil, fmt.Errorf("%w: %s", manifest.ErrNoBackup, name)
}

// markGone marks the notes that the given requests have written.
func markGone(requests ...string) change {
	return func(note cold.BackupNote) (cold.BackupNote, error) {
		if note.Version != 0 && slices.Contains(requests, note.Request) {
			note.Gone = true
		}
		return note, nil
	}
}

// markAllGone is like markGone, but also writes a note in the groups that have none.
func markAllGone(id manifest.BackupID) change {
	return func(note cold.BackupNote) (cold.BackupNote, error) {
		if note.Version == 0 || note.BackupID == id {
			note.BackupID, note.Gone = id, true
		}
		return note, nil
	}
}
