package backup

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"ursula/core/cold"
	"ursula/core/cold/audit"
	"ursula/core/cold/coldobject"
	"ursula/core/cold/deletion"
	"ursula/core/cold/manifest"
	"ursula/core/cold/objcheck"
	"ursula/core/cold/search"
	"ursula/core/objstore"
	"ursula/core/stream"
)

// knownDamage returns the list of damage, and this node's unrecorded notes.
func (m *Manager) knownDamage(ctx context.Context) ([]cold.DamageNote, error) {
	var unrecorded []cold.DamageNote
	if m.Unrecorded != nil {
		unrecorded = m.Unrecorded() // first, because they move to the list
	}
	listed, err := audit.List(ctx, m.Groups)
	return append(listed, unrecorded...), err
}

// damageOf returns the Status.Damage of a backup with a part that needs an object on the list of
// damage, or "".
func (m *Manager) damageOf(ctx context.Context, parts []*manifest.BackupPart, damage []cold.DamageNote) (string, error) {
	for _, part := range parts {
		if !slices.ContainsFunc(damage, func(n cold.DamageNote) bool { return n.Group == part.Root.Group }) {
			continue
		}
		needed, err := deletion.ReadRootNeeds(ctx, m.Store, &part.Root)
		if manifest.IsLost(err) {
			return "damaged: " + err.Error(), nil
		} else if err != nil {
			return "", err
		}
		for _, n := range damage {
			if !needed.Has(n.Key) {
				continue
			}
			if _, err := n.Check(ctx, m.Store); manifest.IsLost(err) {
				// The list may lag behind a repair.
				return "damaged: the object " + n.Key + " is missing or damaged", nil
			}
		}
	}
	return "", nil
}

// CheckDeletion returns an audit.ErrLastCopy if only the named backup has a good copy of bytes that
// a stream has in a missing or damaged object. It reads the store only if the list of damage has
// entries.
func (m *Manager) CheckDeletion(ctx context.Context, name string) error {
	return m.checkDeletion(ctx, name, nil)
}

// checkDeletion is CheckDeletion with further damage, which the list may lack.
func (m *Manager) checkDeletion(ctx context.Context, name string, found []cold.DamageNote) error {
	damage, err := m.knownDamage(ctx)
	if err != nil || len(damage)+len(found) == 0 {
		return err
	}
	byGroup := make(map[uint32][]cold.DamageNote)
	for _, n := range damage {
		byGroup[n.Group] = append(byGroup[n.Group], n)
	}
	for _, group := range slices.Sorted(maps.Keys(byGroup)) {
		if cold.ListIsIncomplete(byGroup[group]) {
			return audit.LastCopy("group %d has more damage than it could record, and backup %s may have those bytes", group, name)
		}
	}
	c := copySearch{
		store: m.Store, damaged: make(map[string]bool), present: make(map[string]bool),
		streams: make(map[incarnation]*stream.Info),
	}
	groups := make(map[uint32]bool)
	for _, n := range slices.Concat(damage, found) {
		// The list may lag behind a repair.
		if _, err := n.Check(ctx, m.Store); manifest.IsLost(err) {
			c.damaged[n.Key], groups[n.Group] = true, true
		} else if err != nil {
			return err
		}
	}
	wanted, err := c.endangered(ctx, slices.Sorted(maps.Keys(groups)))
	if err != nil || len(wanted) == 0 {
		return err
	}
	all, err := m.Backups(ctx)
	if err != nil {
		return err
	}
	stored, err := manifest.Backups(ctx, m.Store, 1)
	if err != nil {
		return err
	}
	var own, others []manifest.BackupID
	for _, id := range stored {
		switch {
		case slices.ContainsFunc(all, func(s Status) bool { return s.Name == id.Name && s.Request == id.Request && s.Deleted }):
		case id.Name == name:
			own = append(own, id)
		default:
			others = append(others, id)
		}
	}
	if wanted, err = c.copies(ctx, own, wanted, c.eachReadable, c.exists); err != nil || len(wanted) == 0 {
		return err
	}
	if c.origins, err = m.origins(ctx, groups); err != nil {
		return err
	}
	elsewhere, err := c.copies(ctx, others, wanted, c.eachKept, c.intact)
	if err != nil {
		return err
	}
	for _, s := range slices.SortedFunc(maps.Keys(wanted), func(a, b incarnation) int { return cmp.Compare(a.name, b.name) }) {
		if slices.ContainsFunc(wanted[s], func(r span) bool { return !r.coveredBy(elsewhere[s]) }) {
			return audit.LastCopy("backup %s has bytes of stream %s that the cluster cannot read, and no other backup is known to have them", name, s.name)
		}
	}
	return nil
}

// origins returns the origins of the groups, or nil without Manager.Origin.
func (m *Manager) origins(ctx context.Context, groups map[uint32]bool) (all []*search.Origin, _ error) {
	if m.Origin == nil {
		return nil, nil
	}
	for group := range groups {
		origin, err := m.Origin(ctx, manifest.StoreIdentity{}, group) // only its logs matter
		if err != nil {
			return nil, fmt.Errorf("read the lineage of group %d: %w", group, err)
		}
		all = append(all, origin)
	}
	return all, nil
}

// incarnation identifies a stream.
type incarnation struct {
	name stream.Name
	id   uint64
}

// span is a range of a stream's positions.
type span struct{ from, to uint64 }

// coveredBy reports whether the others together include s. It sorts them.
func (s span) coveredBy(others []span) bool {
	slices.SortFunc(others, func(a, b span) int { return cmp.Compare(a.from, b.from) })
	for _, o := range others {
		if o.from <= s.from {
			s.from = max(s.from, o.to)
		}
	}
	return s.from >= s.to
}

// copySearch finds the backups' copies of the ranges that are in damaged objects.
type copySearch struct {
	store   objstore.Conditional
	damaged map[string]bool // by key
	present map[string]bool // caches the results of exists and intact

	streams map[incarnation]*stream.Info // the endangered ones
	origins []*search.Origin             // the histories of their groups; nil if unknown
}

// visitor gets a flushed range of a stream, with the key of its object.
type visitor func(info *stream.Info, r span, key string) error

// endangered returns the ranges that the groups' checkpoints locate in damaged objects. If a
// checkpoint is older than such an object, it keeps the former copy itself.
func (c *copySearch) endangered(ctx context.Context, groups []uint32) (map[incarnation][]span, error) {
	found := make(map[incarnation][]span)
	for _, group := range groups {
		root, err := manifest.ReadRoot(ctx, c.store, group)
		if err == nil {
			err = c.eachRange(ctx, root, func(info *stream.Info, r span, key string) error {
				if s := (incarnation{info.Name, info.ID}); c.damaged[key] {
					found[s], c.streams[s] = append(found[s], r), info
				}
				return nil
			})
		}
		if manifest.IsLost(err) {
			return nil, audit.LastCopy("group %d has damaged objects, and its checkpoint does not say which bytes they have (%v)", group, err)
		} else if err != nil {
			return nil, err
		}
	}
	return found, nil
}

// copies returns the parts of the wanted ranges that the backups have in objects without known
// damage. each reads a backup, and usable decides whether such an object counts.
func (c *copySearch) copies(
	ctx context.Context, backups []manifest.BackupID, wanted map[incarnation][]span,
	each func(context.Context, manifest.BackupID, visitor) error,
	usable func(ctx context.Context, key string) (bool, error),
) (map[incarnation][]span, error) {
	found := make(map[incarnation][]span)
	visit := func(info *stream.Info, r span, key string) error {
		s := incarnation{info.Name, info.ID}
		now := c.streams[s]
		if now == nil || now.Created != info.Created {
			return nil
		}
		r.to = min(r.to, search.SameOffsets(now, info)) // a restore has reused the later positions
		for _, w := range wanted[s] {
			if both := (span{max(r.from, w.from), min(r.to, w.to)}); both.from < both.to && !c.damaged[key] {
				if ok, err := usable(ctx, key); !ok {
					return err
				}
				found[s] = append(found[s], both)
			}
		}
		return nil
	}
	for _, id := range backups {
		if err := each(ctx, id, visit); err != nil {
			return nil, fmt.Errorf("backup %s: %w", id.Name, err)
		}
	}
	return found, nil
}

// eachKept visits the ranges that a backup is sure to keep. One without the part of firstGroup may
// be half deleted: that group drops its note with its part, perhaps before others mark theirs.
func (c *copySearch) eachKept(ctx context.Context, id manifest.BackupID, visit visitor) error {
	parts, err := manifest.ReadBackupParts(ctx, c.store, id)
	if len(parts) == 0 || parts[0].Root.Group != firstGroup {
		return unlessLost(err)
	}
	for _, part := range parts { // a split may have moved the streams since
		if c.origins != nil {
			// A history that a rollback has abandoned has other bytes under the same offsets.
			if ours, err := search.SharesLog(ctx, c.store, part.Root, c.origins); err != nil {
				return err
			} else if !ours {
				continue
			}
		}
		if err := unlessLost(c.eachRange(ctx, &part.Root, visit)); err != nil {
			return err
		}
	}
	return nil
}

// eachReadable visits the ranges that a repair can find through a backup. Like package search, it
// uses each part and each block of a table by itself, so that damage hides only its own entries.
func (c *copySearch) eachReadable(ctx context.Context, id manifest.BackupID, visit visitor) error {
	for object, err := range c.store.List(ctx, manifest.BackupsPrefix+id.Name+"/") {
		if err != nil {
			return err
		}
		of, group, ok := manifest.ParseBackupKey(object.Key)
		if !ok || of != id {
			continue
		}
		part, err := manifest.ReadBackup(ctx, c.store, id, group)
		if err == nil {
			if err = c.eachRange(ctx, &part.Root, visit); manifest.IsLost(err) {
				err = c.eachRangeByBlock(ctx, &part.Root, visit)
			}
		}
		if unlessLost(err) != nil {
			return err
		}
	}
	return nil
}

// eachRangeByBlock is like eachRange, but skips lost blocks, and also visits replaced entries.
func (c *copySearch) eachRangeByBlock(ctx context.Context, root *manifest.Root, visit visitor) error {
	for _, table := range root.Tables {
		for block := range slices.Chunk(table.Blocks, 1) {
			one := &manifest.Root{Group: root.Group, Tables: []manifest.Table{{Blocks: block}}}
			if err := unlessLost(c.eachRange(ctx, one, visit)); err != nil {
				return err
			}
		}
	}
	return nil
}

// unlessLost drops an error that proves damage: what cannot be read repairs nothing.
func unlessLost(err error) error {
	if manifest.IsLost(err) {
		return nil
	}
	return err
}

func (c *copySearch) exists(ctx context.Context, key string) (bool, error) {
	return c.passes(key, func() error { return objcheck.Exists(ctx, c.store, key) })
}

// intact reads all of an object, because nothing else may ever have read one that only backups
// need. It does not read an object that the deleted backup has too, since that very copy stays.
func (c *copySearch) intact(ctx context.Context, key string) (bool, error) {
	return c.passes(key, func() error {
		_, _, err := objcheck.Whole(ctx, c.store, key)
		return err
	})
}

// passes reports whether an object passes a check, unless it has had one.
func (c *copySearch) passes(key string, check func() error) (bool, error) {
	if _, known := c.present[key]; !known {
		err := check()
		if unlessLost(err) != nil {
			return false, err
		}
		c.present[key] = err == nil
	}
	return c.present[key], nil
}

// eachRange calls visit for each flushed range of a root's streams.
func (c *copySearch) eachRange(ctx context.Context, root *manifest.Root, visit visitor) error {
	return deletion.EachEntry(ctx, c.store, root, func(e stream.Entry) error {
		s, info := e.Flushed(), e.Info()
		from := s.From
		for _, extent := range s.Extents {
			if err := visit(&info, span{from, extent.To}, coldobject.Of(root.Group, extent.Object).Key()); err != nil {
				return err
			}
			from = extent.To
		}
		return nil
	})
}
