package cold

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"sync"

	"ursula/core/cold/coldobject"
	"ursula/core/cold/objcheck"
	"ursula/core/objstore"
	"ursula/core/stream"
)

// Damage identifies a cold object that is damaged or missing. For a damaged object, it also says
// which part could not be read.
type Damage struct {
	Key    string `json:"key"`
	Index  bool   `json:"index,omitempty"`  // the read was of the object's index
	Offset uint64 `json:"offset,omitempty"` // start of the range that was read, unless Index is set
	Length uint64 `json:"length,omitempty"`
	// Anywhere is set by a finder that does not know the part. Check finds it.
	Anywhere bool `json:"anywhere,omitempty"`
}

// Missing reports whether the object was absent, rather than damaged.
func (d Damage) Missing() bool { return d == Damage{Key: d.Key} }

// report passes the object that an error proves to be damaged on to the list of damage (see
// TakeDamage). The store itself tells the auditor of each read that finds no object.
func (r *Reader) report(err error) {
	if corrupt, ok := errors.AsType[*coldobject.CorruptionError](err); ok {
		if id, ok := coldobject.ParseKey(corrupt.Object); ok {
			r.damage.note(id, Damage{Anywhere: true}, err)
		}
	}
}

// suspect passes the findings of a check on to the list of damage, except those that the group's
// notes already have. Checks recur, so their findings do not count as damaged reads.
//
// The store cannot report the missing keys: a listing is confirmed by a read of only the first one,
// and the read of an empty object finds it.
func (r *Reader) suspect(notes []DamageNote, missing []string, failures ...error) {
	for _, err := range failures {
		corrupt, ok := errors.AsType[*coldobject.CorruptionError](err)
		if ok && !slices.Contains(corruptKeys(notes), corrupt.Object) {
			r.damage.suspect(Damage{Key: corrupt.Object, Anywhere: true})
		}
	}
	for _, key := range missing {
		known := slices.ContainsFunc(notes, func(n DamageNote) bool { return n.Key == key })
		if !known && !r.damage.suspect(Damage{Key: key}) {
			return
		}
	}
}

// corruptKeys returns the sorted keys of the objects that the notes describe as damaged. Listings
// find the missing ones.
func corruptKeys(notes []DamageNote) (keys []string) {
	for _, n := range notes {
		if !n.Missing() && n.Member == "" {
			keys = append(keys, n.Key)
		}
	}
	return keys
}

// Check repeats the read that found the damage, bypassing caches. It returns the damage as it is
// now, and the error of that read: nil if it works again, and one that manifest.IsLost accepts if
// it proves the damage.
func (d Damage) Check(ctx context.Context, store objstore.Store) (Damage, error) {
	switch {
	case d.Missing():
		return d, objcheck.Probe(ctx, store, d.Key)
	case d.Index:
		_, err := objcheck.Index(ctx, store, d.Key)
		return d, err
	case !d.Anywhere:
		return d, objcheck.Range(ctx, store, d.Key, d.Offset, d.Length)
	}
	offset, length, err := objcheck.Whole(ctx, store, d.Key)
	switch objcheck.Of(err) {
	case objcheck.Missing:
		return Damage{Key: d.Key}, err
	case objcheck.Damaged:
		return Damage{Key: d.Key, Index: length == 0, Offset: offset, Length: length}, err
	}
	return d, err
}

const (
	// DamageNotes is the key prefix of the metadata entries that form the list of damage.
	DamageNotes = "damage/"
	// MaxDamageNotes limits a group's part of the list. A group whose part is full may have further
	// damage.
	MaxDamageNotes = 1024
)

// DamageNote is an entry in the list of damage: proof that an object which a group needs cannot be
// read. The list is in the groups' replicated state, so it reaches every leader. Package audit
// writes it.
type DamageNote struct {
	Damage
	// Member is set if each member keeps its own copies. The note then says only that this member
	// has no good one.
	Member string `json:"member,omitempty"`

	Group   uint32 `json:"-"` // the group whose state has the note
	Version uint64 `json:"-"` // version of the metadata entry; 0 for a new one
	// BackupOnly is Need.BackupOnly, for a note that is not listed yet.
	BackupOnly bool `json:"-"`
}

// EntryKey returns the key of the note's metadata entry.
func (n DamageNote) EntryKey() string { return DamageNotes + n.Key + " " + n.Member }

// Add returns the command that adds the note to its group. It fails if the group has the note.
func (n DamageNote) Add() *stream.Command {
	value, err := json.Marshal(n)
	if err != nil {
		panic("cold: a note has strings and numbers only: " + err.Error())
	}
	return n.set(value)
}

// Remove returns the command that removes the note. It fails if the note has changed since it was
// read.
func (n DamageNote) Remove() *stream.Command { return n.set(nil) }

func (n DamageNote) set(value []byte) *stream.Command {
	return &stream.Command{Op: stream.OpMetadata, Metadata: &stream.MetadataBatch{
		Checks: []stream.MetadataCheck{{Key: n.EntryKey(), Version: n.Version}},
		Sets:   []stream.MetadataSet{{Key: n.EntryKey(), Value: value}},
	}}
}

// ReadDamageNote decodes the value of a group's metadata entry.
func ReadDamageNote(group uint32, value []byte, version uint64) (DamageNote, error) {
	n := DamageNote{Group: group, Version: version}
	err := json.Unmarshal(value, &n)
	return n, err
}

// DamageReader is DamageIn for one group, with a cache: the Flusher needs the list in each
// iteration of its loop. It is safe for concurrent use.
type DamageReader struct {
	mu       sync.Mutex
	versions []uint64 // versions of the entries, as of the last call
	notes    []DamageNote
}

// Notes returns the group's part of the list of damage. The caller must not modify it.
func (r *DamageReader) Notes(group uint32, m *stream.Machine) []DamageNote {
	r.mu.Lock()
	defer r.mu.Unlock()
	// An entry that is set gets a version above all earlier ones, so the same versions mean the
	// same entries.
	known, versions, changed := r.versions, r.versions[:0], false
	m.EachMetadata(DamageNotes, func(_ string, _ []byte, version uint64) bool {
		changed = changed || len(versions) == len(known) || known[len(versions)] != version
		versions = append(versions, version)
		return true
	})
	if r.versions = versions; changed || len(versions) != len(known) {
		r.notes = slices.Clip(DamageIn(group, m))
	}
	return r.notes
}

// DamageIn returns a group's part of the list of damage, sorted by key. It skips notes that it
// cannot decode.
func DamageIn(group uint32, m *stream.Machine) (notes []DamageNote) {
	m.EachMetadata(DamageNotes, func(_ string, value []byte, version uint64) bool {
		if n, err := ReadDamageNote(group, value, version); err == nil {
			notes = append(notes, n)
		}
		return true
	})
	return notes
}
