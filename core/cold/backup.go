package cold

import (
	"context"
	"encoding/json"
	"slices"

	"ursula/core/cold/manifest"
	"ursula/core/stream"
)

// BackupNotes begins the keys of the metadata entries that say which named backups a group
// takes part in.
const BackupNotes = "backup/"

// BackupNote is what a group's state says of a named backup. Its leader makes the group's part,
// or deletes it, and deletes no object that the part may need.
type BackupNote struct {
	manifest.BackupID
	Version uint64 `json:"-"`              // of the entry; 0 for a new one
	Term    uint64 `json:"term"`           // of the leader that makes the part
	To      uint64 `json:"to"`             // greatest number that an object it needs may have; 0: it is not made yet
	Gone    bool   `json:"gone,omitempty"` // it is to be deleted
	manifest.BackupDamage
}

// Entry is the metadata entry that holds the note.
func (n BackupNote) Entry() stream.MetadataSet {
	value, err := json.Marshal(n)
	if err != nil {
		panic("cold: a note has strings and numbers only: " + err.Error())
	}
	return stream.MetadataSet{Key: BackupNotes + n.Name, Value: value}
}

// Command returns the command that sets the note's entry, unless that has changed since it was read.
func (n BackupNote) Command(entry stream.MetadataSet) *stream.Command {
	return &stream.Command{Op: stream.OpMetadata, Metadata: &stream.MetadataBatch{
		Checks: []stream.MetadataCheck{{Key: entry.Key, Version: n.Version}}, Sets: []stream.MetadataSet{entry},
	}}
}

// ReadBackupNote reads the value of an entry.
func ReadBackupNote(value []byte, version uint64) (n BackupNote, err error) {
	err = json.Unmarshal(value, &n)
	n.Version = version
	return n, err
}

// BackupsOf returns the notes that a group's state has. One that cannot be read counts as of a
// backup that is not made, and may need any object.
func BackupsOf(m *stream.Machine) (notes []BackupNote) {
	m.EachMetadata(BackupNotes, func(_ string, value []byte, version uint64) bool {
		n, err := ReadBackupNote(value, version)
		if err != nil {
			n = BackupNote{Version: version}
		}
		notes = append(notes, n)
		return true
	})
	return notes
}

// backUp makes the group's parts of new backups, and deletes those that nobody wants any more.
// It reports whether that is done, for now.
func (f *Flusher) backUp(ctx context.Context, r *replica) bool {
	for _, n := range r.Backups() {
		if n.To != 0 && !n.Gone || n.Name == "" {
			continue
		}
		if r.Term() != r.published.term {
			return false // objects numbered from now on are of a leader that has not begun
		}
		if n.Gone {
			if err := manifest.DeleteBackup(ctx, f.claim.Load().roots, n.BackupID, r.ID()); err != nil {
				f.publishFailed(ctx, r, r.published.term, err)
				return false
			}
		} else if n.Term != r.published.term {
			n.Term = r.published.term // an earlier leader cannot note its part any more
		} else if n.To, n.BackupDamage = f.backUpTo(ctx, r, n.BackupID); n.To == 0 {
			return false
		}
		if err := r.NoteBackup(ctx, n); err != nil {
			f.commitFailed(r, err)
			return false
		}
		f.Kick() // for the next step, or garbage that waited for this one
	}
	return true
}

// backUpTo makes the group's part of a backup. It returns the greatest number that an object
// it needs may have, or 0 after a failure, and which of these objects the store lacks.
func (f *Flusher) backUpTo(ctx context.Context, r *replica, id manifest.BackupID) (uint64, manifest.BackupDamage) {
	missing, ok := f.checkedCheckpoint(ctx, r)
	if ok && slices.ContainsFunc(r.published.root.Keys(), func(key string) bool { return slices.Contains(missing, key) }) {
		r.renew, r.published.metadata = true, unknownVersion // tables and metadata entries can be written again
		missing, ok = f.checkedCheckpoint(ctx, r)
	}
	if !ok {
		return 0, manifest.BackupDamage{}
	}
	part := manifest.BackupPart{To: r.NextObject(), Root: r.published.root}
	if len(missing) > 0 {
		part.BackupDamage = manifest.BackupDamage{Missing: len(missing), FirstMissing: missing[0]}
		f.log.Error("a backup needs objects that the store lacks", "backup", id.Name, "group", r.ID(), "objects", len(missing), "first", missing[0])
	}
	if err := manifest.AdvanceBackup(ctx, f.claim.Load().roots, id, &part); err != nil {
		f.backupFailed(ctx, r, err)
		return 0, manifest.BackupDamage{}
	}
	return part.To, part.BackupDamage
}

// unknownVersion is no version of a group's metadata entries, so the next checkpoint writes them.
const unknownVersion = ^uint64(0)

// checkedCheckpoint writes a checkpoint, and returns the keys of the objects that it needs and the store lacks.
func (f *Flusher) checkedCheckpoint(ctx context.Context, r *replica) (missing []string, ok bool) {
	if !f.checkpoint(ctx, r) {
		return nil, false
	}
	missing, err := NewInventory(f.bucket).Missing(ctx, &r.published.root)
	if err != nil {
		f.backupFailed(ctx, r, err)
	}
	return missing, err == nil
}

func (f *Flusher) backupFailed(ctx context.Context, r *replica, err error) {
	f.publishFailed(ctx, r, r.published.term, err)
}
