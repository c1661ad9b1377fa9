package deletion

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"ursula/core/cold/backup/complete"
	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/cold/objcheck"
	"ursula/core/objstore"
	"ursula/core/stream"
	"ursula/core/stream/slot"
)

const (
	savedPrefix  = "before-loss-"
	maxSaved     = 16              // saved backups; beyond this limit, only intact roots are saved
	maxProbes    = 16              // limit on concurrent probes
	probeTimeout = 5 * time.Second // a checkpoint waits for its probes
)

// IsSaved reports whether a backup was created by SaveRoots.
func IsSaved(id manifest.BackupID) bool { return id.Name == savedPrefix+id.Request }

// ReplacedPrefix begins the name of the backup in which a restore keeps the state that it replaces.
const ReplacedPrefix = "before-restore-"

// IsAutomatic reports whether SaveRoots or a restore has created a backup. No rotation of the
// operator's knows such a backup, so it keeps deleted bytes until someone notices it.
func IsAutomatic(id manifest.BackupID) bool {
	rest, replaced := strings.CutPrefix(id.Name, ReplacedPrefix)
	epoch, _, _ := strings.Cut(rest, "-") // a renamed one ends with its time
	return IsSaved(id) || replaced && epoch != "" && strings.Trim(epoch, "0123456789") == ""
}

// Endangered reports whether a root must be saved before it is replaced by a state that references
// the given sorted objects. That is so if one of them is missing, and the root does not need it.
// Even a root that lacks other objects may be the only reference to some bytes.
//
// It checks only the objects that are newer than the start of the root's last table, because the
// root needs the older ones too. A group flushes while it writes a large table.
func (m Manifest) Endangered(ctx context.Context, root *manifest.Root, objects []uint64) (bool, error) {
	if len(root.Tables) == 0 {
		return false, nil // it has no streams
	}
	var newest uint64
	if blocks := root.Tables[len(root.Tables)-1].Blocks; len(blocks) > 0 {
		newest = blocks[0].Object
	}
	var added []string
	for _, object := range objects {
		if id := coldobject.Of(root.Group, object); id.Group == root.Group && id.Object > newest {
			added = append(added, id.Key())
		}
	}
	switch err := m.probeAll(ctx, added); {
	case err == nil:
		return false, nil
	case errors.Is(err, objstore.ErrNotFound):
		return m.maySave(ctx, root)
	}
	l := objcheck.NewListing(m.Objects)
	if unlisted, err := l.Unlisted(ctx, added); len(unlisted) == 0 {
		return false, err
	}
	// Read the tables before checking again, so that an outage of the current store is an error and
	// hides no loss.
	needed, tables, err := m.needs(ctx, l, root)
	if err != nil {
		return false, err
	}
	c, err := conditionOf(ctx, l, added)
	if err != nil || c == intact {
		return false, err
	}
	// A former store or a peer that does not answer may have the objects. Then the root is worth
	// saving only if it may lead to bytes in the current store that the next one does not.
	if c == unreachable && tables == intact {
		dropped := without(needed, keysOf(root.Group, objects))
		if unlisted, err := l.Unlisted(ctx, dropped); err != nil || len(unlisted) == len(dropped) {
			return false, err
		}
	}
	return m.maySave(ctx, root)
}

// maySave applies maxSaved. A store that keeps losing new objects would otherwise get a backup with
// each checkpoint.
func (m Manifest) maySave(ctx context.Context, root *manifest.Root) (bool, error) {
	ids, err := manifest.Backups(ctx, m.Documents, 1)
	if saved := slices.DeleteFunc(ids, func(id manifest.BackupID) bool { return !IsSaved(id) }); len(saved) < maxSaved {
		return err == nil, err
	}
	c, err := m.condition(ctx, root, nil)
	return err == nil && c == intact, err
}

// without removes the others from keys, in place.
func without(keys, others []string) []string {
	sorted := slices.Sorted(slices.Values(others))
	return slices.DeleteFunc(keys, func(key string) bool { return has(sorted, key) })
}

// EndangeredWithoutRoot is like Endangered, for a group with the given share and no checkpoint in
// the store. If a split's child lacks an object, any orphan of an ancestor may have the bytes, and
// the child's hold does not protect those.
func (m Manifest) EndangeredWithoutRoot(ctx context.Context, group uint32, share *slot.Share, objects []uint64) (bool, error) {
	if int(group) < m.Identity.Groups || m.Identity.ShareOf(group, share).Empty() {
		return false, nil
	}
	if c, err := conditionOf(ctx, objcheck.NewListing(m.Objects), keysOf(group, objects)); c != broken {
		return false, err
	}
	others, err := m.otherParts(ctx, group)
	return err == nil && !slices.ContainsFunc(others, func(p *manifest.BackupPart) bool {
		// See EndangeredBySplit.
		return m.covers(&p.Root, &manifest.Root{Group: group, Share: share})
	}), err
}

// EndangeredBySplit is like Endangered, but checks the roots of the groups that have since received
// some of root's slots. Such a group may have had no earlier root to save. The children are those
// of the state that replaces the root.
func (m Manifest) EndangeredBySplit(ctx context.Context, root *manifest.Root, children []stream.MovedSlots) (bool, error) {
	if len(root.Tables) == 0 {
		return false, nil
	}
	named := descendants{}
	named.add(m.include(children))
	for group := max(root.Group+1, uint32(m.Identity.Groups)); ; group++ {
		descendant, err := manifest.ReadRoot(ctx, m.Documents, group)
		if err == nil {
			named.add(m.include(complete.Children(descendant)))
		}
		switch {
		case isOutage(err):
			return false, err
		case (err != nil || descendant.State == nil) && m.covers(root, &manifest.Root{Group: group, Share: named[group]}):
			return m.maySave(ctx, root) // no other root has these slots
		case errors.Is(err, objstore.ErrNotFound) && !m.knows(group):
			return false, nil
		case err != nil || !m.covers(root, descendant):
			continue
		}
		theirs, err := m.condition(ctx, descendant, nil)
		if err != nil {
			return false, err
		}
		if theirs == intact {
			continue
		}
		shared, _, err := m.needs(ctx, objcheck.NewListing(m.Objects), root)
		if err == nil {
			theirs, err = m.condition(ctx, descendant, shared)
		}
		if err != nil {
			return false, err
		}
		if theirs != intact {
			return m.maySave(ctx, root)
		}
	}
}

// covers reports whether a root still has all slots of a descendant's root.
func (m Manifest) covers(root, descendant *manifest.Root) bool {
	left := make(map[uint32]bool)
	m.Identity.ShareOf(descendant.Group, descendant.Share).EachSlot(func(s uint32) { left[s] = true })
	if len(left) == 0 || root.State == nil || root.Group >= descendant.Group {
		return false
	}
	m.Identity.ShareOf(root.Group, root.Share).EachSlot(func(s uint32) { delete(left, s) })
	return len(left) == 0
}

// condition says whether some objects can be read.
type condition int

const (
	intact condition = iota
	// unreachable means that only a former store or a peer may have an object, and does not answer.
	// This must not stop checkpoints.
	unreachable
	broken // one is missing or damaged
)

// conditionOf looks for objects in all stores. It fails if the current one does.
func conditionOf(ctx context.Context, l *objcheck.Listing, keys []string) (condition, error) {
	unlisted, err := l.Unlisted(ctx, keys)
	if err != nil {
		return intact, err
	}
	missing, err := l.Missing(ctx, unlisted)
	switch {
	case err != nil:
		return unreachable, ctx.Err()
	case len(missing) > 0:
		return broken, nil
	}
	return intact, nil
}

// needs returns the keys of a root's RootNeeds.Objects, and the condition of its tables. It fails
// if the current store does.
func (m Manifest) needs(ctx context.Context, l *objcheck.Listing, root *manifest.Root) ([]string, condition, error) {
	needed, err := ReadRootNeeds(ctx, m.Objects, root)
	switch {
	case manifest.IsLost(err):
		return nil, broken, nil
	case isOutage(err):
		if unlisted, _ := l.Unlisted(ctx, root.Keys()); len(unlisted) > 0 {
			return nil, unreachable, ctx.Err()
		}
		return nil, intact, err
	}
	return keysOf(root.Group, needed.Objects), intact, nil
}

// condition checks a root's tables and the objects that its streams need, except those with the
// given keys.
func (m Manifest) condition(ctx context.Context, root *manifest.Root, except []string) (condition, error) {
	l := objcheck.NewListing(m.Objects)
	needed, tables, err := m.needs(ctx, l, root)
	if err != nil || tables != intact {
		return tables, err
	}
	return conditionOf(ctx, l, without(needed, except))
}

// probeAll returns the first error of objcheck.Exists.
func (m Manifest) probeAll(ctx context.Context, keys []string) error {
	all, running := errgroup.WithContext(ctx)
	all.SetLimit(maxProbes)
	for i := 0; i < len(keys) && running.Err() == nil; i++ {
		all.Go(func() error {
			ctx, cancel := context.WithTimeout(running, probeTimeout)
			defer cancel()
			return objcheck.Exists(ctx, m.Objects, keys[i])
		})
	}
	return errors.Join(all.Wait(), ctx.Err())
}

// SaveRoots saves a root as a backup, together with those of all other groups, without which it
// could not be restored. If such a backup has the root already, SaveRoots completes that one. So it
// can be repeated, and groups share one backup. A child's root without a checkpoint is saved like
// one that cannot be read.
func (m Manifest) SaveRoots(ctx context.Context, root *manifest.Root, now time.Time) (manifest.BackupID, error) {
	m.include(complete.Children(root))
	// Read the roots before the backups: if another leader has replaced an intact root, its backup
	// is then found.
	others, err := m.otherParts(ctx, root.Group)
	if err == nil {
		err = m.emptyBrokenDescendants(ctx, root, others)
	}
	own := partOf(root)
	if err == nil && root.State == nil && int(root.Group) >= m.Identity.Groups {
		own, err = m.placeholder(ctx, root.Group)
	}
	if err != nil {
		return manifest.BackupID{}, err
	}
	m.assignLostSlots(append(others, own))
	id, err := m.savedWith(ctx, own)
	if err == nil && id.Name == "" {
		id.Request = now.UTC().Format(manifest.RequestTime)
		id.Name = savedPrefix + id.Request
		err = manifest.CreateBackup(ctx, m.Documents, id, own)
	}
	if err != nil {
		return id, err
	}
	for _, part := range others {
		if err := manifest.CreateBackup(ctx, m.Documents, id, part); err != nil && !errors.Is(err, objstore.ErrConflict) {
			return id, err
		}
	}
	return id, nil
}

func partOf(root *manifest.Root) *manifest.BackupPart {
	return &manifest.BackupPart{Root: *root, To: boundOf(root.Group, max(root.Term, root.AsCheckpointed().Term))}
}

// boundOf returns an object number near the end of a term. It differs for each group, because a
// group with the same bound as another group's part counts as split off after the backup.
func boundOf(group uint32, term uint64) uint64 {
	return (term+1)<<stream.ObjectTermShift - 1 - uint64(group)
}

// placeholder returns the part for a root that cannot be read. Its bound covers all objects that
// the group has in the store.
func (m Manifest) placeholder(ctx context.Context, group uint32) (*manifest.BackupPart, error) {
	var term uint64
	for object, err := range m.Objects.List(ctx, coldobject.Prefix(group)) {
		if err != nil {
			return nil, err
		}
		if id, ok := coldobject.ParseKey(object.Key); ok {
			term = max(term, id.Object>>stream.ObjectTermShift)
		}
	}
	return &manifest.BackupPart{Root: manifest.Root{Group: group}, To: boundOf(group, term), BackupDamage: lostRoot(group)}, nil
}

func lostRoot(group uint32) manifest.BackupDamage {
	return manifest.BackupDamage{Missing: 1, FirstMissing: manifest.RootKey(group)}
}

// assignLostSlots gives a child's part without a checkpoint the slots that its parent names, unless
// other parts have all of them. Otherwise the backup would count as incomplete, and none of it
// could be restored.
func (m Manifest) assignLostSlots(parts []*manifest.BackupPart) {
	named, saved := descendants{}, make(map[uint32]bool)
	for _, part := range parts {
		named.add(complete.Children(&part.Root))
		if part.Root.State != nil {
			m.Identity.ShareOf(part.Root.Group, part.Root.Share).EachSlot(func(s uint32) { saved[s] = true })
		}
	}
	for _, part := range parts {
		lost := manifest.Root{Group: part.Root.Group, Share: named[part.Root.Group]}
		if part.Root.State != nil || lost.Share == nil {
			continue
		}
		covered := true
		lost.Share.EachSlot(func(s uint32) { covered = covered && saved[s] })
		if !covered {
			part.Root, part.BackupDamage = lost, lostRoot(lost.Group)
		}
	}
}

// otherParts returns parts with the roots of all groups but one.
func (m Manifest) otherParts(ctx context.Context, except uint32) (parts []*manifest.BackupPart, err error) {
	for group := uint32(0); ; group++ {
		if group == except {
			continue
		}
		root, err := manifest.ReadRoot(ctx, m.Documents, group)
		absent := errors.Is(err, objstore.ErrNotFound)
		var part *manifest.BackupPart
		switch {
		case err == nil:
			m.include(complete.Children(root))
			part = partOf(root)
		case isOutage(err):
			return nil, fmt.Errorf("group %d: %w", group, err)
		case absent && !m.knows(group):
			return parts, nil
		default:
			if part, err = m.placeholder(ctx, group); err != nil {
				return nil, fmt.Errorf("group %d: %w", group, err)
			}
			if absent && int(group) >= m.Identity.Groups {
				// The parent's root may still have the streams.
				part.BackupDamage = manifest.BackupDamage{}
			}
		}
		parts = append(parts, part)
	}
}

// emptyBrokenDescendants empties each part that lacks objects, if root or another part still covers
// its slots. Otherwise a restore would prefer the broken part.
func (m Manifest) emptyBrokenDescendants(ctx context.Context, root *manifest.Root, parts []*manifest.BackupPart) error {
	roots := []*manifest.Root{root}
	for i, part := range parts {
		descendant := &part.Root
		if int(descendant.Group) >= m.Identity.Groups && slices.ContainsFunc(roots, func(r *manifest.Root) bool { return m.covers(r, descendant) }) {
			c, err := m.condition(ctx, descendant, nil)
			if err != nil {
				return err
			}
			if c != intact {
				parts[i] = partOf(&manifest.Root{Group: descendant.Group})
			}
		}
		roots = append(roots, &parts[i].Root)
	}
	return nil
}

// savedWith returns the backup by SaveRoots that already contains the given part, or zero.
func (m Manifest) savedWith(ctx context.Context, own *manifest.BackupPart) (none manifest.BackupID, err error) {
	ids, err := manifest.Backups(ctx, m.Documents, 1)
	for _, id := range ids {
		if !IsSaved(id) {
			continue
		}
		part, err := manifest.ReadBackup(ctx, m.Documents, id, own.Root.Group)
		if isOutage(err) || err == nil && part.Missing >= own.Missing && slices.Equal(part.Root.Keys(), own.Root.Keys()) {
			return id, err
		}
	}
	return none, err
}
