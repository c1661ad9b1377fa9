package stores

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"ursula/control/admin"
	"ursula/control/stores/moving"
	"ursula/core/base/backoff"
	"ursula/core/cold/manifest"
	"ursula/core/cold/rootcheck"
	"ursula/core/objstore"
	"ursula/core/storage/vfs"
)

// purgeSlice is how long one admin request deletes objects.
const purgeSlice = 5 * time.Second

func (m *Manager) remindOfPurge(l objstore.Location) {
	m.options.Log.Warn("a former store still holds a copy of the data; delete it with ursula ctl cold purge", "store", l.Name())
}

// independencePoll is the longest pause between two checks whether a copied store is still needed.
const independencePoll = 5 * time.Second

// awaitIndependence waits until nothing depends on a former store whose objects are copied: no
// member uses it, and every group can be restored from the current store. It returns false if ctx
// ends first.
func (m *Manager) awaitIndependence(ctx context.Context, mv *migration) bool {
	if mv.Stats().Same {
		return true
	}
	pause, next := backoff.Backoff{First: 100 * time.Millisecond, Longest: independencePoll}, 0
	for {
		err := m.checkUnused(mv.from)
		for err == nil && m.claim != nil && next < m.node.Groups() {
			if err = m.checkRestorable(ctx, uint32(next)); err == nil {
				next++
			}
		}
		if err != nil && pause.Failures == failuresBeforeLog {
			m.options.Log.Info("the former store is still needed", "store", mv.from.Name(), "why", err)
		}
		if err == nil || backoff.Sleep(ctx, pause.Next()) != nil {
			return err == nil
		}
	}
}

// failuresBeforeLog is how many checks may fail before the reason is logged. The first checkpoints
// take a moment.
const failuresBeforeLog = 8

// checkUnused returns nil if no member needs a former store. This node can check the objects of its
// own replicas only. For the other groups it relies on their members, whose migrations end with the
// same check.
func (m *Manager) checkUnused(l objstore.Location) error {
	if l.Shared() && m.Peers != nil && (!m.Peers.abandoned(l.URL) || m.Peers.migrating()) {
		return errors.New("a member uses it, still copies objects, or does not answer")
	}
	return nil
}

// checkRestorable returns nil if the current store has a checkpoint by a group's current leader. An
// older one may be left from an earlier use of the store, and a leader that uses another store
// writes none.
func (m *Manager) checkRestorable(ctx context.Context, group uint32) error {
	ctx, cancel := context.WithTimeout(ctx, leaderTimeout)
	defer cancel()
	lineage, err := m.node.Lineage(ctx, group)
	if err != nil {
		return fmt.Errorf("ask group %d for its leader: %w", group, err)
	}
	root, err := manifest.ReadRoot(ctx, m.documents, group)
	if errors.Is(err, objstore.ErrNotFound) || err == nil && root.Applied < max(lineage.Head().First, 1) {
		return fmt.Errorf("the leader of group %d has written no checkpoint to the new store", group)
	}
	return err
}

// retireEventually repeats retire until it succeeds or ctx ends. The former store cannot be purged
// before.
func (m *Manager) retireEventually(ctx context.Context, mv *migration) {
	for pause := (backoff.Backoff{}); ; {
		err := m.retire(ctx, mv)
		mv.retired.Store(err == nil)
		if err != nil && pause.Failures == 0 {
			m.options.Log.Warn("failed to record the completed store migration; trying again", "error", err)
		}
		if err == nil || backoff.Sleep(ctx, pause.Next()) != nil {
			return
		}
	}
}

// retire records that a migration is complete. The former store is kept for a purge, unless it
// holds nothing of ours or is the current one under another name.
func (m *Manager) retire(ctx context.Context, mv *migration) error {
	used, err := holdsData(ctx, mv.objects)
	if err != nil {
		return err
	}
	if !used || mv.Stats().Same {
		return m.forget(mv.from)
	}
	if err := m.History.Keep(Kept{Location: mv.from}); err != nil {
		return err
	}
	m.remindOfPurge(mv.from)
	return nil
}

// holdsData reports whether a store has anything that a purge would delete.
func holdsData(ctx context.Context, store objstore.Store) (bool, error) {
	for object, err := range store.List(ctx, "") {
		if err != nil || manifest.IsStoreKey(object.Key) {
			return err == nil, err
		}
	}
	return false, nil
}

// needed returns the former stores that are not retired. It cannot use the History, which lists the
// previous store as the current one until the new one is verified.
func (m *Manager) needed() (all []objstore.Location) {
	for _, mv := range m.migrations {
		if !mv.retired.Load() {
			all = append(all, mv.from)
		}
	}
	return all
}

// List returns the stores that the node has left and not purged. It implements admin.FormerStores.
func (m *Manager) List() (all []admin.FormerStore) {
	needed := m.needed()
	for _, l := range needed {
		all = append(all, admin.FormerStore{Store: l.Name(), Endpoint: l.Endpoint})
	}
	for _, k := range m.History.Kept() {
		if k.URL != m.options.Store.URL && !slices.Contains(needed, k.Location) {
			all = append(all, admin.FormerStore{Store: k.Name(), Endpoint: k.Endpoint, Copied: true})
		}
	}
	return all
}

// Purge deletes from a former store for a few seconds. Nothing else ever deletes from one. It
// implements admin.FormerStores.
func (m *Manager) Purge(ctx context.Context, r admin.PurgeRequest) (done admin.Purged, err error) {
	select {
	case m.purging <- struct{}{}:
		defer func() { <-m.purging }()
	case <-ctx.Done():
		return done, ctx.Err()
	}
	k, err := m.purgeable(r.Store)
	if err != nil {
		return done, err
	}
	store, release, err := m.openFormer(ctx, k.Location)
	if err != nil {
		return done, err
	}
	defer release()
	if err := checkOwner(ctx, k.Location, store, m.node.Identity); err != nil {
		return done, err
	}
	for _, s := range []objstore.Store{store, m.current} {
		if err := manifest.CheckOverlap(ctx, s); errors.Is(err, manifest.ErrOverlap) {
			return done, fmt.Errorf("%w: %w", moving.ErrNeeded, err)
		} else if err != nil {
			return done, err
		}
	}
	began := time.Now()
	if !r.WithBackups {
		if err := checkBackups(ctx, store, m.documents, m.current); err != nil {
			return done, err
		}
	}
	k.Purging = true
	if err := m.History.Keep(k); err != nil {
		return done, err
	}
	purge := moving.Purge{
		Options: m.moveOptions(k.Location, store, m.current), Last: manifest.IdentityKey, WithBackups: r.WithBackups,
		// Checking many backups must take at most half of the time.
		Slice: max(purgeSlice, time.Since(began)),
	}
	if m.verified[k.URL] == nil {
		m.verified = map[string]*moving.Verified{k.URL: {}}
	}
	purge.Verified, purge.AcceptLoss = m.verified[k.URL], r.AcceptLoss
	if m.node.Damage != nil && !r.AcceptLoss {
		if purge.Damage, err = m.node.Damage(ctx); err != nil {
			return done, fmt.Errorf("read the list of damage: %w", err)
		}
	}
	done.Deleted, done.Left, err = purge.Run(ctx, m.node.Catalog)
	if err != nil || done.Left > 0 {
		return done, err
	}
	if err := m.forget(k.Location); err != nil {
		return done, fmt.Errorf("purge %s: %w", k.Name(), err)
	}
	m.verified = nil
	m.options.Log.Info("purged a former store", "store", k.Name())
	return done, nil
}

// forget drops a store from the History. It first makes the deletions in a directory durable, or a
// power loss would bring back objects that nothing knows of.
func (m *Manager) forget(l objstore.Location) error {
	if !l.Shared() {
		dir := cmp.Or(strings.TrimPrefix(l.URL, "dir:"), filepath.Join(m.options.Data, LocalDir))
		if err := syncTree(m.options.FS, dir); err != nil {
			return err
		}
	}
	return m.History.Forget(l.URL)
}

// syncTree makes the deletions in a directory and in all below it durable.
func syncTree(files vfs.FS, dir string) error {
	names, err := files.List(dir)
	if errors.Is(err, syscall.ENOTDIR) || errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	for _, name := range names {
		if err := syncTree(files, filepath.Join(dir, name)); err != nil {
			return err
		}
	}
	return files.SyncDir(dir)
}

// purgeable returns the kept store with a name, unless this node or another member needs it.
func (m *Manager) purgeable(name string) (Kept, error) {
	if slices.ContainsFunc(m.needed(), func(l objstore.Location) bool { return l.Name() == name }) {
		return Kept{}, fmt.Errorf("%w: its objects are not all copied yet, a member uses it, or a group has no checkpoint in the current store",
			moving.ErrNeeded)
	}
	for _, k := range m.History.Kept() {
		if k.Name() != name || k.URL == m.options.Store.URL {
			continue
		}
		if err := m.checkUnused(k.Location); err != nil {
			return Kept{}, fmt.Errorf("%w: %w", moving.ErrNeeded, err)
		}
		return k, nil
	}
	return Kept{}, fmt.Errorf("%w: %q", admin.ErrNoFormerStore, name)
}

// openFormer opens a former store. One that a migration has opened is reused, because a directory
// stays locked.
func (m *Manager) openFormer(ctx context.Context, l objstore.Location) (_ objstore.Conditional, release func(), _ error) {
	for _, mv := range m.migrations {
		if mv.from.URL == l.URL && mv.documents != nil {
			return mv.documents, func() {}, nil
		}
	}
	if l.URL == "" {
		path, err := filepath.Abs(filepath.Join(m.options.Data, LocalDir))
		if err != nil {
			return nil, nil, err
		}
		l.URL = "dir:" + path
	}
	store, err := m.options.Open(ctx, l)
	if err != nil {
		return nil, nil, err
	}
	return store, store.Close, nil
}

// checkOwner refuses a store that another cluster has taken over, for example by a restore.
func checkOwner(ctx context.Context, l objstore.Location, store objstore.Conditional, own func(context.Context) (manifest.StoreIdentity, error)) error {
	theirs, err := manifest.ReadIdentity(ctx, store)
	if errors.Is(err, objstore.ErrNotFound) {
		if !l.Shared() { // the directories of members have no identity
			return nil
		}
		if used, err := holdsData(ctx, store); !used {
			return err
		}
		return fmt.Errorf("%w: it has no %s, so its objects may be another cluster's", moving.ErrNeeded, manifest.IdentityKey)
	}
	if err != nil {
		return err
	}
	ours, err := own(ctx)
	if err == nil && ours != theirs {
		err = fmt.Errorf("%w: it belongs to another cluster, which may have been restored from it", moving.ErrNeeded)
	}
	return err
}

// checkBackups refuses a former store that has an object which the current store lacks and one of
// its backups needs. The groups' states do not name such objects. moving.Purge refuses backups that
// were not copied at all. The last two arguments are the Manager's fields of those names.
func checkBackups(ctx context.Context, former, documents objstore.Conditional, current objstore.Store) error {
	checker := rootcheck.New(current)
	for object, err := range current.List(objstore.ListAll(ctx), manifest.BackupsPrefix) {
		if err != nil {
			return err
		}
		id, group, ok := manifest.ParseBackupKey(object.Key)
		if !ok {
			continue
		}
		// Read the copy that will remain.
		part, err := manifest.ReadBackup(ctx, cmp.Or(documents, former), id, group)
		if errors.Is(err, objstore.ErrNotFound) && documents != nil {
			part, err = manifest.ReadBackup(ctx, former, id, group)
		}
		if errors.Is(err, objstore.ErrNotFound) {
			continue
		}
		var report rootcheck.Report
		if err == nil {
			report, err = checker.Check(ctx, &part.Root)
		}
		var missing []string
		if err == nil {
			missing, err = report.Unusable()
		}
		if err != nil {
			return fmt.Errorf("%w: cannot check the backup %s (copy any damaged part again; --with-backups skips the check, and may lose the backup): %w", moving.ErrNeeded, id.Name, err)
		}
		for _, key := range missing {
			if _, err := former.Stat(ctx, key); err == nil {
				return refuseForBackup(ctx, current, id.Name, key)
			} else if !errors.Is(err, objstore.ErrNotFound) {
				return err
			}
		}
	}
	return nil
}

// refuseForBackup returns the refusal for a key of rootcheck.Report.Unusable. If that object
// exists, it is empty, or one of the backup's tables is damaged.
func refuseForBackup(ctx context.Context, current objstore.Store, backup, key string) error {
	if _, err := current.Stat(objstore.Direct(ctx), key); err == nil {
		return fmt.Errorf("%w: the backup %s is damaged in the current store: run ursula ctl cold repair first", moving.ErrNeeded, backup)
	} else if !errors.Is(err, objstore.ErrNotFound) {
		return err
	}
	return fmt.Errorf("%w: the backup %s needs %s, which the current store lacks: run ursula ctl cold repair first, "+
		"or add --with-backups to give the backup up", moving.ErrNeeded, backup, key)
}
