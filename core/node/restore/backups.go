package restore

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"ursula/core/cold"
	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
	"ursula/core/stream"
)

// openBackup reads what a backup says of the groups.
func (s *source) openBackup(ctx context.Context, name string) error {
	id, err := findBackup(ctx, s, name)
	if err != nil {
		return err
	}
	return s.readParts(ctx, id)
}

func (s *source) readParts(ctx context.Context, id manifest.BackupID) (err error) {
	s.backup = id
	if s.parts, err = manifest.ReadBackupParts(ctx, s.bucket, id); err != nil {
		return err
	}
	s.roots = s.rootsOf(s.parts)
	return s.divide()
}

// findBackup returns the newest complete backup of a name.
func findBackup(ctx context.Context, s *source, name string) (found manifest.BackupID, err error) {
	all, err := s.backups(ctx)
	for _, b := range all {
		if b.backup.Name == name { // if it is damaged, reading it again says how
			found = b.backup
		}
	}
	if err == nil && found.Name == "" {
		err = fmt.Errorf("%w: %s is not in the store, or lacks parts; ursula ctl backup list --from STORE lists the backups", manifest.ErrNoBackup, name)
	}
	return found, err
}

// backups returns the complete backups, by name and time. One with a damaged part comes without parts.
func (s *source) backups(ctx context.Context) (complete []*source, err error) {
	found, err := manifest.Backups(ctx, s.bucket, s.id.Groups)
	for _, id := range found {
		b := &source{bucket: s.bucket, id: s.id, found: s.found, sizes: s.sizes}
		if err := b.readParts(ctx, id); errors.Is(err, errApart) {
			continue
		} else if err != nil && !errors.Is(err, manifest.ErrDamaged) {
			return nil, err
		}
		complete = append(complete, b)
	}
	return complete, err
}

// keepBackups notes all backups of the bucket, so that the new store deletes nothing that they
// need. The restored state may be older than some of them. A group that is younger than a backup has nothing that it needs: what it
// borrowed, the group before it keeps.
func (s *source) keepBackups(ctx context.Context) error {
	all, err := s.backups(ctx)
	s.notes = make(map[int][]cold.BackupNote)
	for _, b := range all {
		parts := make(map[uint32]manifest.BackupPart)
		for _, part := range b.parts {
			parts[part.Root.Group] = *part
		}
		for g := range s.roots {
			part := parts[uint32(g)]
			if b.parts == nil { // nobody knows what it needs, so it keeps all that there is
				part.To = (s.term + 1) << stream.ObjectTermShift
			}
			s.notes[g] = append(s.notes[g], cold.BackupNote{BackupID: b.backup, To: max(part.To, 1), BackupDamage: part.BackupDamage})
		}
	}
	return err
}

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

// CopyBackup copies a named backup to another bucket, from which it can be restored, and returns
// how many bytes that took. Backups of the same store share their objects there, too. The
// backup is there once it is complete; after an error the copy can be repeated.
func CopyBackup(ctx context.Context, from, to objstore.Conditional, name string) (copied int64, err error) {
	s := &source{bucket: from}
	if err := s.open(ctx, name); err != nil {
		return 0, err
	}
	if err := s.claimCopy(ctx, to); err != nil {
		return 0, err
	}
	keys := make(map[string]bool) // groups that were split share some
	for _, part := range s.parts {
		needed, err := cold.NeededBy(ctx, from, &part.Root)
		if err != nil {
			return 0, err
		}
		maps.Copy(keys, needed)
	}
	if copied, err = copyObjects(ctx, from, to, slices.Sorted(maps.Keys(keys)), true); err != nil {
		return copied, err
	}
	for _, part := range s.parts {
		if err := manifest.WriteBackup(ctx, to, s.backup, part); err != nil {
			return copied, err
		}
	}
	return copied, nil
}

// claimCopy makes a bucket one for copies of this store's backups, or checks that it is. No
// cluster may use it: that one would have other objects under the same keys.
func (s *source) claimCopy(ctx context.Context, to objstore.Conditional) error {
	id, err := manifest.ReadIdentity(ctx, to)
	if errors.Is(err, objstore.ErrNotFound) {
		id = s.id
		id.Copy = true
		return manifest.Claim(ctx, to, id)
	}
	if err != nil {
		return err
	}
	switch _, err := manifest.ReadRoot(ctx, to, 0); {
	case id.Store != s.id.Store:
		return fmt.Errorf("%w, %s: choose another prefix for the copy", manifest.ErrForeign, id.Store)
	case err == nil:
		return fmt.Errorf("%w: a cluster uses it: choose another prefix for the copy", manifest.ErrForeign)
	case !errors.Is(err, objstore.ErrNotFound):
		return err
	}
	return nil
}
