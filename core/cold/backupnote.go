package cold

import (
	"bytes"
	"encoding/json"
	"sync"

	"ursula/core/cold/manifest"
	"ursula/core/stream"
)

// BackupNotes is the key prefix of the metadata entries that record a group's named backups.
const BackupNotes = "backup/"

// BackupNote records a named backup in a group's state. The note tells the group's leader to write
// the group's part of the backup (manifest.BackupPart), or to delete that part. It also makes the
// leader keep every cold object that the part may need.
type BackupNote struct {
	manifest.BackupID
	Version uint64 `json:"-"`    // version of the metadata entry; 0 for a new one
	Term    uint64 `json:"term"` // Raft term of the leader that writes the group's part
	// To is an upper bound on the object numbers that the part needs; 0 until it is written.
	To   uint64 `json:"to"`
	Gone bool   `json:"gone,omitempty"` // the backup is being deleted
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

// Command returns a command that writes the given metadata entry in place of the stored note. Pass
// n.Entry() to store n, or that entry with a nil Value to remove the note. The command is a
// compare-and-set: it fails if the stored note's version is no longer n.Version.
func (n BackupNote) Command(entry stream.MetadataSet) *stream.Command {
	return &stream.Command{Op: stream.OpMetadata, Metadata: &stream.MetadataBatch{
		Checks: []stream.MetadataCheck{{Key: entry.Key, Version: n.Version}}, Sets: []stream.MetadataSet{entry},
	}}
}

// ReadBackupNote decodes the value of a metadata entry.
func ReadBackupNote(value []byte, version uint64) (n BackupNote, err error) {
	err = json.Unmarshal(value, &n)
	n.Version = version
	return n, err
}

// BackupReader reads the backup notes in a group's state. It caches the decoded notes until they
// change, because the Flusher needs them several times in each iteration of its loop. It is safe
// for concurrent use.
type BackupReader struct {
	mu     sync.Mutex
	values [][]byte     // encoded notes, as of the last call
	notes  []BackupNote // decoded from values
}

// Notes returns the backup notes in a group's state (m). In place of a note that cannot be decoded,
// it returns a zero note. That is safe, because a zero note stands for a backup whose part is not
// written yet. While a group has such a backup, it deletes no object.
func (r *BackupReader) Notes(m *stream.Machine) (notes []BackupNote) {
	r.mu.Lock()
	defer r.mu.Unlock()
	m.EachMetadata(BackupNotes, func(_ string, value []byte, version uint64) bool {
		i := len(notes)
		if i == len(r.values) || !bytes.Equal(value, r.values[i]) {
			n, err := ReadBackupNote(value, version)
			if err != nil {
				n = BackupNote{}
			}
			r.values, r.notes = append(r.values[:i], value), append(r.notes[:i], n)
		}
		r.notes[i].Version = version
		notes = append(notes, r.notes[i])
		return true
	})
	return notes
}
