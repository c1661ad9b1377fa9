package cold

import (
	"bytes"
	"encoding/json"
	"sync"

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

// BackupReader reads the notes in a group's state. It decodes only those that have changed, because
// the flusher asks several times in each round. It is safe for concurrent use.
type BackupReader struct {
	mu     sync.Mutex
	values [][]byte     // of the last call
	notes  []BackupNote // decoded from values
}

// Notes returns the notes that a state has. One that cannot be read counts as of a backup that is
// not made, and may need any object.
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
