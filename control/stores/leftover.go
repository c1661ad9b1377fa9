package stores

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"sync/atomic"
	"time"

	"ursula/core/base/backoff"
	"ursula/core/base/formats"
	"ursula/core/cold/coldobject"
	"ursula/core/cold/deletion"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
)

// leftover is a directory with a manifest that the node no longer writes, usually because it has
// become a member. Without a manifest, the sweeper, the mirror and the other members all delete by
// a group's state alone. This view keeps what the directory's roots and named backups may need.
// Nothing writes to that manifest while the node runs.
type leftover struct {
	objstore.Conditional

	backups []string // names
	pinned  bounds   // what the backups may need
	roots   []uint32 // the groups that have a root
	found   bounds   // all objects at the start, any of which a root may need
	retired atomic.Bool
}

// bounds holds, for each group, the highest object number that must be kept.
type bounds map[uint32]uint64

func (b bounds) add(id coldobject.ID) { b[id.Group] = max(b[id.Group], id.Object) }

func (b bounds) covers(id coldobject.ID) bool { return id.Object <= b[id.Group] }

// readLeftover returns nil if a directory has no identity, roots or backups.
func readLeftover(ctx context.Context, dir objstore.Conditional) (*leftover, error) {
	l := &leftover{Conditional: dir, pinned: make(bounds), found: make(bounds)}
	parts := make(map[manifest.BackupID][]uint32) // the groups that have one
	claimed := false
	for object, err := range dir.List(ctx, "") {
		if err != nil {
			return nil, err
		}
		if id, ok := coldobject.ParseAnyKey(object.Key); ok {
			l.found.add(id)
		} else if group, ok := manifest.ParseRootKey(object.Key); ok {
			l.roots = append(l.roots, group)
		} else if backup, group, ok := manifest.ParseBackupKey(object.Key); ok {
			parts[backup] = append(parts[backup], group)
			l.backups = append(l.backups, backup.Name)
		} else if object.Key == manifest.IdentityKey {
			claimed = true
		}
	}
	if len(parts)+len(l.roots) == 0 && !claimed {
		return nil, nil
	}
	l.backups = slices.Compact(l.backups)
	for backup, groups := range parts {
		if err := l.pin(ctx, backup, groups); err != nil {
			return nil, err
		}
	}
	l.retired.Store(len(l.roots) == 0)
	return l, nil
}

// pin protects the objects that a backup may need, given the groups that have a part in it. If a
// part cannot be decoded, or is missing and not the last, pin protects all objects, because other
// groups' parts may need objects of that part's group.
func (l *leftover) pin(ctx context.Context, backup manifest.BackupID, groups []uint32) error {
	whole := int(slices.Max(groups)) == len(groups)-1
	for _, group := range groups {
		part, err := manifest.ReadBackup(ctx, l, backup, group)
		if errors.Is(err, manifest.ErrDamaged) || errors.Is(err, formats.ErrNewer) {
			whole = false
			continue
		} else if err != nil {
			return err
		}
		l.pinned.add(coldobject.ID{Group: group, Object: part.To})
		for _, key := range part.Root.Keys() { // in case the bound is too low
			id, _ := coldobject.ParseAnyKey(key)
			l.pinned.add(id)
		}
	}
	if !whole {
		for group, object := range l.found {
			l.pinned.add(coldobject.ID{Group: group, Object: object})
		}
	}
	return nil
}

// keeps reports whether a root or a backup may need an object.
func (l *leftover) keeps(key string) bool {
	id, ok := coldobject.ParseAnyKey(key)
	return ok && (l.pinned.covers(id) || !l.retired.Load() && l.found.covers(id))
}

// Delete implements objstore.Store. For a protected object it does nothing and returns nil, because
// the group and the other members are right to forget the object. Once the protection ends, the
// mirror's next listing finds it.
func (l *leftover) Delete(ctx context.Context, key string) error {
	if _, root := manifest.ParseRootKey(key); root || key == manifest.IdentityKey {
		return fmt.Errorf("%w %s: it is not a member's copy of an object", deletion.ErrPurpose, key)
	}
	if l.keeps(key) {
		return nil
	}
	return l.Conditional.Delete(ctx, key)
}

// List implements objstore.Store. Callers list in order to delete, so it omits protected objects,
// except with objstore.ListAll.
func (l *leftover) List(ctx context.Context, prefix string) iter.Seq2[objstore.Object, error] {
	return func(yield func(objstore.Object, error) bool) {
		for object, err := range l.Conditional.List(ctx, prefix) {
			if (err != nil || objstore.IsListAll(ctx) || !l.keeps(object.Key)) && !yield(object, err) {
				return
			}
		}
	}
}

// retireRoots deletes the roots, which no checkpoint will replace, once the node's groups are known
// to continue them. They may instead be those of a cluster that was restored from the directory, or
// be newer than a rolled-back data directory.
func (l *leftover) retireRoots(ctx context.Context, n Node) error {
	own, err := n.Identity(ctx)
	if err == nil {
		err = l.checkNotTakenOver(ctx, own)
	}
	if err != nil || l.retired.Load() {
		return err
	}
	if err := manifest.CheckOwner(ctx, l, own); err != nil {
		return err
	}
	lineages := make(map[uint32]manifest.Lineage)
	for _, group := range l.roots { // all are checked before any is deleted
		lineages[group], err = l.continuation(ctx, n, group)
		if err != nil {
			return fmt.Errorf("group %d: %w", group, err)
		}
	}
	for _, group := range l.roots {
		if err := deletion.ContinuedRoot(ctx, l.Conditional, group, lineages[group]); err != nil {
			return err
		}
	}
	l.retired.Store(true)
	return nil
}

// ErrTakenOver stops a node whose directory a restore has given to another cluster. That one
// deletes this node's objects.
var ErrTakenOver = errors.New("another cluster was restored or recovered into this directory: " +
	"to go on, start with --cold dir:PATH of an empty directory, which gets copies of this node's objects")

// checkNotTakenOver returns ErrTakenOver if a restore has written the directory's identity for
// another cluster. A restore cannot always tell that a member uses the directory.
func (l *leftover) checkNotTakenOver(ctx context.Context, own manifest.StoreIdentity) error {
	id, err := manifest.ReadIdentity(ctx, l)
	switch {
	case errors.Is(err, objstore.ErrNotFound), errors.Is(err, manifest.ErrDamaged):
		return nil
	case err != nil || id.Incarnation == 0 || id.Copy:
		return err
	case own.Store == "":
		return errors.New("the cluster has no identity yet")
	case id.Store != own.Store || id.Epoch > own.Epoch:
		return ErrTakenOver
	}
	return nil
}

// continuation returns a group's lineage, and an error unless the group has everything that its
// root has.
func (l *leftover) continuation(ctx context.Context, n Node, group uint32) (manifest.Lineage, error) {
	root, err := manifest.ReadRoot(ctx, l, group)
	switch {
	case errors.Is(err, objstore.ErrNotFound):
		return nil, nil
	case err != nil:
		return nil, err
	case int(group) >= n.Groups():
		return nil, errors.New("the cluster has no such group")
	}
	ctx, cancel := context.WithTimeout(ctx, leaderTimeout)
	defer cancel()
	lineage, err := n.Lineage(ctx, group)
	if err != nil {
		return nil, err
	}
	return lineage, lineage.CheckRoot(root)
}

// retireManifest warns of the backups left in a member's directory, and retries retireRoots until
// it succeeds or ctx is done. It stops the server if the directory was taken over.
func (m *Manager) retireManifest(ctx context.Context) {
	log := m.options.Log.With("store", m.options.Store.Name())
	if names := m.Backups(); len(names) > 0 {
		log.Warn("the directory has named backups that this node no longer manages, and keeps their objects; "+
			"to delete one, stop the node and remove backups/NAME there", "backups", names)
	}
	for pause := (backoff.Backoff{First: 100 * time.Millisecond, Longest: time.Minute}); ; {
		err := m.leftover.retireRoots(ctx, m.node)
		if errors.Is(err, ErrTakenOver) {
			m.options.Fail(fmt.Errorf("%s: %w", m.options.Store.Name(), err))
			return
		}
		if err != nil && pause.Failures == failuresBeforeLog && !m.leftover.retired.Load() {
			log.Warn("the directory has checkpoints that this cluster is not known to continue; its objects are kept", "why", err)
		}
		if err == nil || backoff.Sleep(ctx, pause.Next()) != nil {
			return
		}
	}
}

// Backups names the backups in a member's directory. They keep objects there, and the groups do not
// manage them.
func (m *Manager) Backups() []string {
	if m.leftover == nil {
		return nil
	}
	return slices.Clone(m.leftover.backups)
}
