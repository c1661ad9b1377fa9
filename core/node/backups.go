package node

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"ursula/core/cold"
	"ursula/core/cold/manifest"
	"ursula/core/stream"
)

// Backup is a named backup of the store, and how far it is.
type Backup struct {
	manifest.BackupID
	Groups int  // that have their part, or still have it
	Failed int  // groups whose part lacks objects
	Of     int  // groups that there are
	Gone   bool // it is being deleted

	Damaged map[string]int // how many objects the damaged parts lack, by the key of the first
}

// Backups lists the named backups.
func (n *Node) Backups(ctx context.Context) (all []Backup, err error) {
	var mu sync.Mutex
	noted := make(map[uint32][]cold.BackupNote)
	err = n.forAllNow(ctx, func(ctx context.Context, id uint32) error {
		notes, err := n.backupNotes(ctx, id, cold.BackupNotes)
		mu.Lock()
		defer mu.Unlock()
		noted[id] = notes
		return err
	})
	if err != nil {
		return nil, err
	}
	at := make(map[manifest.BackupID]int)
	for _, id := range slices.Sorted(maps.Keys(noted)) {
		for _, note := range noted[id] {
			i, ok := at[note.BackupID]
			if !ok {
				i = len(all)
				at[note.BackupID] = i
				all = append(all, Backup{BackupID: note.BackupID, Of: len(noted), Damaged: make(map[string]int)})
			}
			all[i].Gone = all[i].Gone || note.Gone
			switch {
			case note.Missing > 0: // a split copies the note, so the key tells parts apart
				all[i].Damaged[note.FirstMissing] = note.Missing
				all[i].Failed++
			case note.To != 0:
				all[i].Groups++
			}
		}
	}
	return all, nil
}

// CreateBackup has the leaders of all groups make their parts of a backup. It returns once
// all of them know; the same request may be repeated.
func (n *Node) CreateBackup(ctx context.Context, id manifest.BackupID) error {
	if err := id.Check(); err != nil {
		return err
	}
	if n.roots == nil {
		return manifest.ErrNone
	}
	exists := fmt.Errorf("%w: %s: delete it, or choose another name", manifest.ErrBackupExists, id.Name)
	all, err := n.Backups(ctx) // before any group notes the new one
	for _, b := range all {
		if b.Name == id.Name && b.BackupID != id {
			return exists
		}
	}
	if err != nil {
		return err
	}
	return n.changeBackup(ctx, id.Name, func(note cold.BackupNote) (cold.BackupNote, error) {
		if note.Version != 0 && note.BackupID != id {
			return note, exists
		}
		note.BackupID = id
		return note, nil
	})
}

// DeleteBackup has the leaders of all groups delete their parts of a backup. It returns once
// all of them know.
func (n *Node) DeleteBackup(ctx context.Context, name string) error {
	var found atomic.Bool
	err := n.changeBackup(ctx, name, func(note cold.BackupNote) (cold.BackupNote, error) {
		if note.Version != 0 {
			note.Gone = true
			found.Store(true)
		}
		return note, nil
	})
	if err == nil && !found.Load() {
		return fmt.Errorf("%w: %s", manifest.ErrNoBackup, name)
	}
	return err
}

// changeBackup replaces what all groups note of a backup, where it changes. It calls change concurrently.
func (n *Node) changeBackup(ctx context.Context, name string, change func(cold.BackupNote) (cold.BackupNote, error)) error {
	err := n.forAllNow(ctx, func(ctx context.Context, id uint32) error { // a split copies the note
		err := n.changeGroupBackup(ctx, id, name, change)
		for errors.Is(err, stream.ErrMetadataConflict) {
			err = n.changeGroupBackup(ctx, id, name, change)
		}
		return unavailable(err)
	})
	if err == nil {
		n.LookAtBackups()
	}
	return err
}

func (n *Node) changeGroupBackup(ctx context.Context, id uint32, name string, change func(cold.BackupNote) (cold.BackupNote, error)) error {
	notes, err := n.backupNotes(ctx, id, cold.BackupNotes+name)
	if err != nil {
		return err
	}
	var before cold.BackupNote
	for _, note := range notes {
		if note.Name == name {
			before = note
		}
	}
	after, err := change(before)
	if err != nil || after == before {
		return err
	}
	return n.at(id).noteBackup(ctx, after, after.Entry())
}

func (g *nodeGroup) noteBackup(ctx context.Context, n cold.BackupNote, entry stream.MetadataSet) error {
	return g.carryOut(ctx, &stream.Command{Op: stream.OpMetadata, Metadata: &stream.MetadataBatch{
		Checks: []stream.MetadataCheck{{Key: entry.Key, Version: n.Version}}, Sets: []stream.MetadataSet{entry},
	}})
}

// backupNotes returns the notes whose keys begin with a prefix, linearizably.
func (n *Node) backupNotes(ctx context.Context, id uint32, prefix string) (notes []cold.BackupNote, err error) {
	entries, err := n.listMetadata(ctx, id, "", prefix)
	for _, e := range entries {
		note, damaged := cold.ReadBackupNote(e.Value, e.Version)
		if damaged != nil {
			return nil, fmt.Errorf("metadata entry %s: %w", e.Key, damaged)
		}
		notes = append(notes, note)
	}
	return notes, err
}

// Directory is the node's data directory.
func (n *Node) Directory() *Directory { return n.directory }

// LookAtBackups has this node do its part of the backups, in the groups that it leads. Call it
// after another node has changed them.
func (n *Node) LookAtBackups() { n.flusher.Kick() }

// Backups implements cold.Publishable.
func (g coldGroup) Backups() (notes []cold.BackupNote) {
	g.engine.Replica().View(func(m *stream.Machine) { notes = cold.BackupsOf(m) })
	return notes
}

// NoteBackup implements cold.Publishable.
func (g coldGroup) NoteBackup(ctx context.Context, n cold.BackupNote) error {
	entry := n.Entry()
	if n.Gone {
		entry.Value = nil
	}
	return g.noteBackup(ctx, n, entry)
}
