package restore

import (
	"context"
	"errors"
	"fmt"

	"ursula/core/cold"
	"ursula/core/cold/manifest"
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
