package cold

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"ursula/core/base/pacer"
	"ursula/core/cold/backup/complete"
	"ursula/core/cold/coldobject"
	"ursula/core/cold/deletion"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
	"ursula/core/stream"
)

// backupLoader reads named backups in the background, to learn which objects they need.
type backupLoader struct {
	store    objstore.Store
	manifest *Manifest // nil if the store has no manifest; no backups are read then
	claim    *atomic.Pointer[claim]
	replicas *replicaSet
	slots    *jobSlots // shared with the compactor and the scrubber
	log      *slog.Logger
	pacer    *pacer.Pacer
	tables   *deletion.TableCache
	parts    backupParts
}

// nextDue returns when the loader should next read a backup to learn which objects it needs. It
// returns the zero time if no backup needs reading, or if no slot is free.
func (l *backupLoader) nextDue(now time.Time) (next time.Time) {
	for _, r := range l.replicas.all {
		if !r.canPublish(now) {
			continue
		}
		if pin := r.nextUnread(); pin != nil && !l.slots.full() {
			next = earlier(next, pin.readAt)
		}
	}
	return next
}

// nextUnread returns the pin of the group's next backup to read, or nil. A backup is worth reading
// only while it blocks the deletion of some object, or for a scrub, which names all backups that
// keep an object.
func (r *replica) nextUnread() (next *backupPin) {
	pins := r.pinned()
	for _, pin := range pins.all {
		wanted := pin.kept > 0 || r.scrub != nil && len(pins.kept) > 0
		if wanted && pin.unread() && (next == nil || pin.readAt.Before(next.readAt)) {
			next = pin
		}
	}
	return next
}

// startDue starts the read of a backup, if one is due and a slot is free.
func (l *backupLoader) startDue(ctx context.Context) {
	now := time.Now()
	for _, r := range l.replicas.all {
		if r.published == nil || l.slots.full() {
			continue
		}
		if pin := r.nextUnread(); pin != nil && !now.Before(pin.readAt) {
			pins := r.published.pins
			l.slots.start(func() { l.read(ctx, r, pins, pin) })
		}
	}
}

// read is the job that learns which of a group's objects a backup needs. The pins belong to one
// term, so the result has no effect if that term has ended.
func (l *backupLoader) read(ctx context.Context, r *replica, pins *backupPins, pin *backupPin) {
	n := pin.note
	var keys *deletion.ObjectSet
	err := r.jobs.call(func() (err error) {
		job := l.pacer.Begin(pacer.Deletion, 0, nil)
		defer job.End()
		keys, err = l.parts.neededOf(pacer.With(ctx, job), l.claim.Load(), l.store, l.tables, n, r.ID())
		return err
	})
	if n.To != pin.note.To {
		return
	}
	if err == nil || pin.err == nil {
		pins.touch(pin)
	}
	pin.keys, pin.err = keys, err
	if err == nil {
		return
	}
	// The first pauses are short, because other groups may just be writing their parts.
	pin.failures++
	pause := time.Second << min(pin.failures-1, 10)
	pin.readAt = time.Now().Add(min(pause, l.manifest.Interval, DefaultInterval))
	if pin.failures == failuresToWarn && ctx.Err() == nil {
		l.log.Warn("cannot read a backup; it keeps all older objects for now", "backup", n.Name, "group", r.ID(), "err", err)
	}
}

// failuresToWarn is the number of failed reads of a backup at which the leader logs a warning.
const failuresToWarn = 4

// hasOnlyLiveDigests reports whether the digests in a group's part of a backup are free of deleted
// bytes. A scrub uses it to find the backups whose digests still hold deleted bytes. The result is
// false after an error.
//
// A digest can reveal stream data. Each stream entry stores the internal state of a running SHA-256
// hash, which includes up to 63 of the stream's last bytes in clear text. The state argument, the
// group's current state, shows whether those bytes have been deleted or trimmed since the backup.
//
// Each of the part's tables is read separately. Reading them together would return only each
// stream's newest entry, and miss the digests in older entries, which the backup still stores.
func (l *backupLoader) hasOnlyLiveDigests(ctx context.Context, n BackupNote, group uint32, state *stream.Snapshot) bool {
	if l.parts.load(ctx, l.claim.Load(), n, group) != nil {
		return false
	}
	part := l.parts.part(group)
	if part == nil {
		return true // the group is younger than the backup
	}
	for _, table := range part.Root.Tables {
		for row, err := range manifest.Rows(objstore.ReadOnce(ctx), l.store, group, []manifest.Table{table}) {
			if err != nil {
				return false
			}
			if len(row.Entry) == 0 {
				continue // a tombstone
			}
			if e, err := stream.DecodeEntry(row.Entry); err != nil || !state.DigestIsNeeded(e) {
				return false
			}
		}
	}
	return true
}

var errIncomplete = errors.New("the store does not have all parts of the backup")

// backupParts caches the parts of the most recently read backup. Each group that this node leads
// needs the same parts, and the groups are handled one after another. Only the job in
// backupLoader.slots uses the cache.
type backupParts struct {
	id    manifest.BackupID
	parts []*manifest.BackupPart
	until time.Time
}

// partsCacheTime is how long backupParts uses its cached copy of a backup before it reads the
// backup again.
const partsCacheTime = time.Minute

// neededOf returns the objects that a group must keep for a backup. There are two kinds:
//   - all objects that the group's own part of the backup needs, including objects inherited from
//     its parent;
//   - objects of this group that its descendants' parts need. Descendants are the groups that were
//     split from it, directly or not.
//
// Normally a descendant keeps such an object from being deleted, by holding a shared object
// reference. But when the cluster is restored from the object store, that reference is dropped if
// no live stream uses the object. A backup may still need the object then. So the group that owns
// the object must keep it.
//
// The group's own part is read without the cache of tables, so that a pin and the gate's veto do
// not rest on the same result.
func (c *backupParts) neededOf(ctx context.Context, of *claim, objects objstore.Store, tables *deletion.TableCache, n BackupNote, group uint32) (*deletion.ObjectSet, error) {
	if err := c.load(ctx, of, n, group); err != nil {
		return nil, err
	}
	own := c.part(group)
	if own == nil && !c.predates(n, group) {
		return nil, errIncomplete
	} else if own == nil {
		return deletion.NewObjectSet(nil), nil
	}
	needs, err := deletion.ReadRootNeeds(ctx, objects, &own.Root)
	if err != nil {
		return nil, err
	}
	var ids []coldobject.ID
	for _, key := range needs.All() { // no other object has the number of a private one
		id, _ := coldobject.ParseAnyKey(key)
		ids = append(ids, id)
	}
	for _, part := range c.parts {
		if !mayShare(&of.store, &part.Root, &own.Root) {
			continue
		}
		shared, err := deletion.Manifest{Objects: objects, Identity: of.store}.SharedWith(ctx, tables, &part.Root, group)
		if err != nil {
			return nil, err
		}
		for _, object := range shared {
			ids = append(ids, coldobject.Of(part.Root.Group, object))
		}
	}
	return deletion.NewObjectSet(ids), nil
}

// load reads the parts of a backup into the cache. It fails unless the parts together cover all
// slots (the hash partitions of stream names). A missing part must be an error, because the objects
// that it needs would look unneeded and could be deleted. Parts can be missing during a migration
// to another object store, which copies them one by one.
func (c *backupParts) load(ctx context.Context, of *claim, n BackupNote, group uint32) error {
	if own := c.part(group); c.id == n.BackupID && time.Now().Before(c.until) && own != nil && own.To == n.To {
		return nil
	}
	verdict, err := complete.Judge(ctx, of.roots, of.store, n.BackupID)
	if err != nil {
		return err
	}
	if !verdict.HasAllStreams {
		return cmp.Or(verdict.Damaged, errIncomplete)
	}
	*c = backupParts{n.BackupID, verdict.Parts, time.Now().Add(partsCacheTime)}
	return nil
}

// predates reports whether the backup is known to be older than a group that has no part in it.
// Otherwise the part may be missing, although the others cover all slots: those of a split's parent
// and child can overlap, and a parent may have no slots.
//
// A younger group has a higher number than all parts. Its note is a copy of an ancestor's, or has
// the bound 1 from a restore.
func (c *backupParts) predates(n BackupNote, group uint32) bool {
	inherited := slices.ContainsFunc(c.parts, func(p *manifest.BackupPart) bool { return p.To == n.To })
	return (inherited || n.To == 1) && c.parts[len(c.parts)-1].Root.Group < group
}

func (c *backupParts) part(group uint32) *manifest.BackupPart {
	for _, part := range c.parts {
		if part.Root.Group == group {
			return part
		}
	}
	return nil
}

// mayShare reports whether the group of one root (descendant) might reference cold objects of the
// group of another (ancestor).
//
// A group can reference only its own objects and those of the groups that it was split from,
// directly or not. mayShare estimates this ancestry from the groups' ids and slots. It errs towards
// true.
func mayShare(store *manifest.StoreIdentity, descendant, ancestor *manifest.Root) bool {
	if descendant.Group <= ancestor.Group || int(descendant.Group) < store.Groups {
		return false
	}
	ours, theirs := store.ShareOf(ancestor.Group, ancestor.Share), store.ShareOf(descendant.Group, descendant.Share)
	return !theirs.Empty() && (ours.Empty() || ours.Root == theirs.Root)
}
