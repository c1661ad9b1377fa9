package moving

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"ursula/core/base/backoff"
	"ursula/core/base/pacer"
	"ursula/core/cold"
	"ursula/core/cold/deletion"
	"ursula/core/cold/manifest"
	"ursula/core/cold/objcheck"
	"ursula/core/objstore"
)

// The backoff after an incomplete round is limited to quickRoundPause, so that a migration ends
// soon after its obstacle. A slow round makes many requests, so its limit is pausePerRound times
// its duration, up to maxRoundPause.
const (
	quickRoundPause = time.Minute
	maxRoundPause   = 5 * time.Minute
	pausePerRound   = 10
)

// Catalog describes the objects that the replicated state references. Its methods must not wait for
// disk or network.
type Catalog interface {
	// Prefixes returns each group's key prefix, which matches that group's objects only.
	Prefixes() []string
	// Named returns the keys under a prefix that a read may need.
	Named(prefix string) []string
	// Verify returns an error unless content is the intact object with the given key.
	Verify(key string, content []byte) error
}

// Run migrates all objects and returns true, after which the former store is no longer read. It
// returns false if ctx is done first. It may be called only once.
func (b *Store) Run(ctx context.Context, c Catalog) bool {
	_ = backoff.Sleep(ctx, b.options.StartDelay)
	pause := backoff.Backoff{Longest: maxRoundPause}
	for ctx.Err() == nil {
		began := time.Now()
		left, err := b.round(ctx, c)
		if errors.Is(err, deletion.ErrSameStore) {
			b.same.Store(true)
			b.done.Store(true)
			return true
		}
		if err == nil && left == 0 {
			b.done.Store(true)
			b.options.Logger.Info("all cold objects are in the new store", "moved", b.count.moved.Load())
			return true
		}
		if err != nil && ctx.Err() == nil && pause.Failures == 0 {
			b.options.Logger.Warn("cannot move cold objects to the new store; they are read where they are, trying again with pauses", "error", err)
		}
		_ = backoff.Sleep(ctx, min(pause.Next(), max(quickRoundPause, pausePerRound*time.Since(began))))
	}
	return false
}

// round makes one pass over the former store. left is 0 if the migration is complete.
func (b *Store) round(ctx context.Context, c Catalog) (left int64, err error) {
	if err := deletion.CheckDistinct(ctx, b.options.Former, b.options.Current); err != nil {
		return 0, err
	}
	// Check this before the listing, which is complete only if nobody can add to the store any
	// more.
	shared := b.options.needed()
	pinned, err := b.formerHasBackups(ctx)
	if err != nil {
		return 0, err
	}
	objects, probes, err := b.listPending(ctx)
	if err != nil {
		return 0, err
	}
	if b.count.left.Swap(int64(len(objects))) == 0 && len(objects) > 0 {
		b.options.Logger.Info("cold objects move to the new store", "objects", len(objects))
	}
	var backlog int64
	for _, object := range objects {
		backlog += object.Size
	}
	for i, object := range objects {
		b.options.Pacer.SetBacklog(pacer.Migration, backlog)
		backlog -= object.Size
		if err := b.move(ctx, c, object, pinned, &left); err != nil {
			return 0, err
		}
		b.count.left.Store(left + int64(len(objects)-i-1))
	}
	b.options.Pacer.SetBacklog(pacer.Migration, 0)
	if left > 0 {
		return left, nil
	}
	if left, err = b.incompleteGroups(ctx, c); left > 0 || err != nil {
		return left, err
	}
	switch {
	case shared || b.options.needed():
		// A leader that uses the former store adds objects there, and would delete a backup and not
		// its copy.
		return 1, nil
	case !pinned:
		err = b.removeProbes(ctx, probes)
	default:
		err = b.copyBackups(ctx)
	}
	if err != nil {
		return 0, err
	}
	return 0, b.removeDeletedBackups(ctx)
}

// listPending returns the former store's objects in the order of migration, and the keys of probes
// left by interrupted rounds.
func (b *Store) listPending(ctx context.Context) (objects []objstore.Object, probes []string, err error) {
	var later []objstore.Object
	for object, err := range b.options.listFormer(ctx, "") {
		switch {
		case err != nil:
			return nil, nil, err
		case deletion.IsProbe(object.Key):
			probes = append(probes, object.Key)
		case !b.options.Moves(object.Key):
		case b.options.First(object.Key):
			objects = append(objects, object)
		default:
			later = append(later, object)
		}
	}
	return append(objects, later...), probes, nil
}

// incompleteGroups counts the groups that reference objects which the current store lacks. An empty
// former store does not prove that the migration is complete: its disk may be unmounted.
func (b *Store) incompleteGroups(ctx context.Context, c Catalog) (n int64, err error) {
	for _, prefix := range c.Prefixes() {
		missing, err := b.missing(ctx, c, prefix)
		if err != nil {
			return 0, err
		}
		for _, key := range missing {
			b.options.report(cold.Damage{Key: key})
		}
		if len(missing) > 0 {
			n++
			b.options.Logger.Warn("the new store lacks cold objects that the old one does not have either",
				"objects", len(missing), "one", missing[0])
		}
	}
	return n, nil
}

func (b *Store) missing(ctx context.Context, c Catalog, prefix string) ([]string, error) {
	named, here := c.Named(prefix), make(map[string]bool)
	if len(named) == 0 {
		return nil, nil
	}
	for object, err := range b.options.Current.List(objstore.ListAll(ctx), prefix) {
		if err != nil {
			return nil, err
		}
		here[object.Key] = true
	}
	named = slices.DeleteFunc(named, func(key string) bool { return here[key] })
	if len(named) == 0 {
		return nil, nil
	}
	still := c.Named(prefix) // without what was deleted meanwhile
	return slices.DeleteFunc(named, func(key string) bool { return !slices.Contains(still, key) }), nil
}

func (b *Store) removeProbes(ctx context.Context, probes []string) error {
	for _, key := range probes {
		if err := deletion.Probe(ctx, b.options.Former, key); err != nil {
			return err
		}
	}
	return nil
}

// Stats describe the progress of a migration.
type Stats struct {
	Moved int64 // objects copied by this Store
	Left  int64 // objects known to remain
	Done  bool  // the migration is complete
	Same  bool  // both stores are one, under two names
}

// Stats returns the current progress.
func (b *Store) Stats() Stats {
	return Stats{
		Moved: b.count.moved.Load(), Left: b.count.left.Load(), Done: b.done.Load(), Same: b.same.Load(),
	}
}

type counters struct{ moved, left atomic.Int64 }

// errSkipped means that one object cannot be migrated. The migration continues with the others.
var errSkipped = errors.New("object stays in the former store")

// move copies an object and hides it in the former store, or else counts it in left. It returns
// only errors that would affect other objects too.
func (b *Store) move(ctx context.Context, c Catalog, object objstore.Object, pinned bool, left *int64) error {
	err := b.copy(ctx, c, object)
	switch {
	case errors.Is(err, errSkipped):
		b.options.Logger.Error("a cold object cannot move to the new store", "key", object.Key, "error", err)
		*left++
		return nil
	case err != nil || pinned:
		return err
	case b.options.needed():
		*left++
		return nil
	}
	b.former.copied.Store(object.Key, nil)
	return nil
}

// copy returns nil once the current store has the object, or the object has been deleted.
func (b *Store) copy(ctx context.Context, c Catalog, object objstore.Object) error {
	found, err := b.isCopied(ctx, object)
	if found || err != nil {
		return err
	}
	job := b.options.Pacer.Begin(pacer.Migration, object.Size, nil)
	defer job.End()
	content, err := b.load(ctx, c, object)
	if errors.Is(err, objstore.ErrNotFound) {
		return nil // deleted since it was listed
	}
	if err != nil {
		return err
	}
	if err := b.options.Current.Put(pacer.With(ctx, job), object.Key, content); err != nil {
		return err
	}
	if found, err = b.isCopied(ctx, object); !found || err != nil {
		return errors.Join(err, fmt.Errorf("put %s: %w: it is not there afterwards", object.Key, objstore.ErrUnavailable))
	}
	b.count.moved.Add(1)
	return b.undoIfDeleted(ctx, object.Key)
}

// isCopied reports whether the current store has the object. Comparing sizes suffices, because keys
// are never reused. An object of another size is a different one, and must not be overwritten.
func (b *Store) isCopied(ctx context.Context, object objstore.Object) (bool, error) {
	found, err := b.options.Current.Stat(objstore.Direct(ctx), object.Key)
	switch {
	case errors.Is(err, objstore.ErrNotFound):
		return false, nil
	case err == nil && found.Size != object.Size:
		return false, fmt.Errorf("%w: the new one has another object of that name, with %d bytes and not %d",
			errSkipped, found.Size, object.Size)
	}
	return err == nil, err
}

// load reads and verifies an object of the former store. The error wraps errSkipped if it affects
// only this object.
func (b *Store) load(ctx context.Context, c Catalog, object objstore.Object) ([]byte, error) {
	if object.Size > b.options.MaxObject {
		return nil, fmt.Errorf("%w: %w: %d bytes", errSkipped, objstore.ErrTooLarge, object.Size)
	}
	content, err := objcheck.Load(ctx, b.options.Former, object.Key, object.Size, func(content []byte) error {
		return c.Verify(object.Key, content)
	})
	switch {
	case content != nil, errors.Is(err, syscall.EIO):
		// A bad sector must not hold up the other objects.
	case errors.Is(err, objstore.ErrNotFound), errors.Is(err, objstore.ErrUnavailable), ctx.Err() != nil:
		return nil, err
	case err == io.EOF:
		err = io.ErrUnexpectedEOF
	}
	if err != nil {
		if content != nil || err == io.ErrUnexpectedEOF {
			b.options.report(cold.Damage{Key: object.Key, Anywhere: true})
		}
		return nil, fmt.Errorf("%w: %w", errSkipped, err)
	}
	return content, nil
}

// undoIfDeleted removes the copy of an object that was deleted while it was being copied. Only a
// tombstone proves a deletion: if the object is merely missing from the former store, the copy may
// be the only one.
func (b *Store) undoIfDeleted(ctx context.Context, key string) error {
	if !b.former.deleted.Has(key) {
		return nil
	}
	return b.former.deleted.Repeat(ctx, b.options.Current, key)
}

// copyBackups copies the objects under Options.BackupPrefixes, without hiding them in the former
// store.
func (b *Store) copyBackups(ctx context.Context) error {
	for _, prefix := range b.options.BackupPrefixes {
		for object, err := range b.options.listFormer(ctx, prefix) {
			if err == nil {
				err = b.copyUnverified(ctx, object)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// removeDeletedBackups removes the parts of deleted backups from the current store. A copy may have
// overtaken their deletion, or the store has kept them since an earlier use.
func (b *Store) removeDeletedBackups(ctx context.Context) error {
	if len(b.options.BackupPrefixes) == 0 { // the current store takes no backups
		return nil
	}
	for object, err := range b.options.Current.List(ctx, b.options.Backups) {
		if err != nil {
			return err
		}
		id, group, ok := manifest.ParseBackupKey(object.Key)
		if !ok {
			continue
		}
		deleted, err := b.options.Deleted(ctx, object.Key)
		if err == nil && deleted {
			b.options.Logger.Info("removing a part of a deleted backup", "key", object.Key)
			err = deletion.BackupPart(ctx, b.options.Current, id, group)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// loadTwice reads an object that the catalog cannot verify, and compares two reads. A damaged
// response would otherwise become the only copy.
func (b *Store) loadTwice(ctx context.Context, object objstore.Object) ([]byte, error) {
	content := make([]byte, object.Size+1) // the listed size has no checksum either
	return content[:object.Size], objstore.Confirm(object.Key, func() ([]byte, bool, error) {
		n, err := b.options.Former.Get(objstore.ReadOnce(ctx), object.Key, content, 0)
		if err != nil && err != io.EOF {
			return nil, false, err
		}
		if int64(n) != object.Size {
			return nil, false, fmt.Errorf("get %s: %w: it does not have the listed size", object.Key, objstore.ErrUnavailable)
		}
		return content[:n], true, nil
	})
}

// copyUnverified copies an object that the catalog cannot verify, unless the current store has a
// newer one or its backup is deleted.
func (b *Store) copyUnverified(ctx context.Context, object objstore.Object) error {
	if _, err := b.options.Current.Stat(ctx, object.Key); !errors.Is(err, objstore.ErrNotFound) {
		return err
	}
	if deleted, err := b.options.Deleted(ctx, object.Key); deleted || err != nil {
		return err
	}
	content, err := b.loadTwice(ctx, object)
	if errors.Is(err, objstore.ErrNotFound) {
		return nil // deleted since it was listed
	}
	if err == nil {
		err = b.options.Current.Put(ctx, object.Key, content)
	}
	if err != nil {
		return err
	}
	return b.undoIfDeleted(ctx, object.Key)
}
