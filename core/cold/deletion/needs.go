package deletion

import (
	"context"
	"errors"
	"fmt"

	"ursula/core/base/formats"
	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/cold/objcheck"
	"ursula/core/objstore"
	"ursula/core/stream"
	"ursula/core/stream/slot"
)

// Manifest is a store with a manifest.
type Manifest struct {
	Objects   objstore.Store
	Documents objstore.Conditional
	Identity  manifest.StoreIdentity
	Groups    int // a lower bound on the number of groups; the store may have more roots
}

// knows reports whether a group exists even if it has no root.
func (m *Manifest) knows(group uint32) bool { return int(group) < max(m.Groups, m.Identity.Groups) }

// include raises Groups to cover the children, and returns them. A search then continues past an
// absent root with a lower number.
func (m *Manifest) include(children []stream.MovedSlots) []stream.MovedSlots {
	for _, child := range children {
		m.Groups = max(m.Groups, int(child.Group)+1)
	}
	return children
}

// descendants maps a group's descendants to the slots that they received. A root lists a child only
// after the child's first checkpoint, so a descendant without a checkpoint has lost its root.
type descendants map[uint32]*slot.Share

func (h descendants) add(children []stream.MovedSlots) {
	for _, child := range children {
		h[child.Group] = &child.Share
	}
}

// SharedWith returns those of a root's RootNeeds.Objects that another group has created.
func (m Manifest) SharedWith(ctx context.Context, tables *TableCache, root *manifest.Root, owner uint32) ([]uint64, error) {
	return m.needed(ctx, tables, objcheck.NewListing(m.Objects), root, func(object uint64) bool { return coldobject.Of(root.Group, object).Group == owner })
}

// needed returns those of a root's RootNeeds.Objects that matter. Like ReadRootNeeds, it fails if a
// table is missing.
func (m *Manifest) needed(ctx context.Context, tables *TableCache, l *objcheck.Listing, root *manifest.Root, matters func(uint64) bool) (objects []uint64, err error) {
	if err := checkFormat(root); err != nil {
		return nil, err
	}
	if err = l.Require(ctx, tableKeys(root)); err == nil {
		objects, err = tables.needed(ctx, m.stackOf(root), matters)
	}
	if err != nil {
		return nil, fmt.Errorf("read the tables of group %d: %w", root.Group, err)
	}
	return objects, nil
}

// checkFormat refuses a root of a later release, which may need objects in other ways.
func checkFormat(root *manifest.Root) error {
	if _, err := stream.NewRebuild(nil, root.State, nil); errors.Is(err, formats.ErrNewer) {
		return fmt.Errorf("group %d: %w", root.Group, err)
	}
	return nil
}

// tableKeys returns the keys of the objects with a root's tables.
func tableKeys(root *manifest.Root) []string {
	return (&manifest.Root{Group: root.Group, Tables: root.Tables}).Keys()
}

func keysOf(group uint32, objects []uint64) []string {
	keys := make([]string, len(objects))
	for i, object := range objects {
		keys[i] = coldobject.Of(group, object).Key()
	}
	return keys
}

// isOutage reports whether a read has failed, and may succeed later.
func isOutage(err error) bool {
	return err != nil && !manifest.IsLost(err) && !errors.Is(err, formats.ErrNewer)
}
