package cold

import (
	"cmp"
	"context"
	"slices"

	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/cold/rootcheck"
	"ursula/core/objstore"
)

// Need says what needs an object. It is the definition of "needed" for the list of damage and for
// repairs. Deletions do not use it: the gate and the backups' pins keep more when in doubt.
type Need struct {
	Streams bool     // the group's state references the object
	Root    bool     // it has tables or metadata entries of the group's checkpoint
	Backups []string // names of the backups whose part of the group needs it
}

// Any reports whether the object is needed.
func (n Need) Any() bool { return n.Streams || n.Root || len(n.Backups) > 0 }

// BackupOnly reports whether nothing but backups needs the object.
func (n Need) BackupOnly() bool { return n.Any() && !n.Streams && !n.Root }

// Referrer is the part of a Group that decides which objects it needs.
type Referrer interface {
	ID() uint32
	Refers(object uint64) bool
	Backups() []BackupNote
}

// Needs tells which objects one group needs. It follows changes of the group's state, including the
// deletion of a backup, but knows the root and the backups' parts as ReadNeeds found them.
type Needs struct {
	RootLost bool
	RootKeys []string
	Parts    []PartNeeds

	group Referrer
}

// PartNeeds is what a group's part of a backup needs.
type PartNeeds struct {
	BackupNote
	Lost error // proof that the part itself is missing or damaged
	// Needs.Unread is also set if the part cannot be read for another reason. Keys is then unknown.
	rootcheck.Needs
}

// ReadNeeds reads a group's root and its parts of backups. documents is nil without a manifest. A
// part never changes, so it is not decoded again if earlier, which may be nil, has all of it.
//
// If only parts cannot be read, it returns the first error together with all other needs. Those can
// prove that an object is needed, but not that it is unneeded.
func ReadNeeds(ctx context.Context, objects objstore.Store, documents objstore.Conditional, g Referrer, earlier *Needs) (*Needs, error) {
	n := &Needs{group: g}
	if documents == nil {
		return n, nil
	}
	root, err := manifest.ReadRoot(ctx, documents, g.ID())
	if n.RootLost = manifest.IsLost(err); err == nil {
		n.RootKeys = root.Keys()
	} else if !n.RootLost {
		return nil, err
	}
	var failed error
	for _, note := range g.Backups() {
		if note.To == 0 || note.Gone {
			continue
		}
		part, known := earlier.part(note)
		if !known {
			part = readPartNeeds(ctx, objects, documents, g.ID(), note)
		}
		if !manifest.IsLost(part.Unread) {
			failed = cmp.Or(failed, part.Unread)
		}
		n.Parts = append(n.Parts, part)
	}
	return n, failed
}

func (n *Needs) part(note BackupNote) (PartNeeds, bool) {
	if n != nil {
		for _, p := range n.Parts {
			if p.BackupID == note.BackupID && p.To == note.To {
				return p, p.Lost == nil && p.Unread == nil
			}
		}
	}
	return PartNeeds{}, false
}

func readPartNeeds(ctx context.Context, objects objstore.Store, documents objstore.Conditional, group uint32, note BackupNote) PartNeeds {
	p := PartNeeds{BackupNote: note}
	switch part, err := manifest.ReadBackup(ctx, documents, note.BackupID, group); {
	case manifest.IsLost(err):
		p.Lost = err
	case err != nil:
		p.Unread = err
	default:
		p.Needs = rootcheck.ReadNeeds(ctx, objects, &part.Root)
	}
	return p
}

// StreamsNeed is Needs.Of(key).Streams, which takes no read of the store.
func StreamsNeed(g Referrer, key string) bool {
	id, ok := coldobject.ParseKey(key)
	return ok && id.Group <= g.ID() && g.Refers(id.In(g.ID()))
}

// Of returns what needs an object.
func (n *Needs) Of(key string) Need {
	need := Need{Streams: StreamsNeed(n.group, key), Root: slices.Contains(n.RootKeys, key)}
	notes := n.group.Backups()
	for _, p := range n.Parts {
		if p.Has(key) && slices.ContainsFunc(notes, func(b BackupNote) bool { return b.BackupID == p.BackupID && !b.Gone }) {
			need.Backups = append(need.Backups, p.Name)
		}
	}
	return need
}
