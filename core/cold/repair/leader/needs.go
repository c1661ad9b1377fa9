package leader

import (
	"context"

	"ursula/core/cold"
	"ursula/core/cold/manifest"
	"ursula/core/cold/repair"
	"ursula/core/cold/rootcheck"
)

// cannotCheck reports whether an error concerns one object or document, proves no loss, and may
// last. A repair reports that object, and goes on with the others.
func cannotCheck(err error) bool {
	return rootcheck.IsFault(err) && !manifest.IsLost(err)
}

// readNeeds is cold.ReadNeeds, but leaves out what cannotCheck accepts, and lists that. If the list
// is not empty, the needs do not prove that an object is unneeded.
func (n *Node) readNeeds(
	ctx context.Context, g cold.Group, earlier *cold.Needs,
) (*cold.Needs, []repair.UncheckedObject, error) {
	needs, err := cold.ReadNeeds(ctx, n.options.Objects, n.options.Documents, g, earlier)
	if needs == nil && !cannotCheck(err) {
		return nil, nil, err
	}
	if needs == nil { // the root is unreadable, but the state still tells what the streams need
		root := repair.UncheckedObject{Key: manifest.RootKey(g.ID()), Reason: err.Error()}
		needs, err = cold.ReadNeeds(ctx, n.options.Objects, nil, g, nil)
		return needs, []repair.UncheckedObject{root}, err
	}
	var unchecked []repair.UncheckedObject
	for _, part := range needs.Parts {
		if cannotCheck(part.Unread) {
			unchecked = append(unchecked, uncheckedPart(g.ID(), part.BackupNote, part.Unread))
		} else if part.Unread != nil && !manifest.IsLost(part.Unread) {
			return nil, nil, part.Unread
		}
	}
	return needs, unchecked, nil
}

func uncheckedPart(group uint32, note cold.BackupNote, err error) repair.UncheckedObject {
	return repair.UncheckedObject{Key: manifest.BackupKey(note.BackupID, group), Backup: note.Name, Reason: err.Error()}
}
