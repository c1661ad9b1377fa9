package sim

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"
	"sync"

	"ursula/cmd/ursula/coldstore"
	"ursula/cmd/ursula/server"
	"ursula/core/cold/coldobject"
	"ursula/core/objstore"
	"ursula/core/stream"
)

// objectWatch checks that every object exists that a root, a complete backup or a group's committed
// state refers to.
//
// During a migration an object may be in any store, and without a shared store on any node. So a
// reference is satisfied by a copy anywhere, except that a server must not delete from its current
// store what the documents in that store refer to.
type objectWatch struct {
	*watch
	documents documents

	objectsMu sync.Mutex
	strict    bool            // see expectNoDamage
	dirs      map[string]bool // directories that have objects, on any node's disk
	destroyed map[string]bool // keys whose last copy a server has deleted
	reading   map[*watchedReplica]bool
}

// localObjects is where a node without another store keeps its objects.
const localObjects = dataDir + "/cold"

// expectNoDamage declares that the test destroys no object and not too many disks, so any missing
// object is a violation. By default, it is one only if a server deleted the last copy.
func (o *objectWatch) expectNoDamage() {
	o.objectsMu.Lock()
	defer o.objectsMu.Unlock()
	o.strict = true
}

// forgiveLosses is called when a node gets a disk prepared by the test, which may refer to objects
// deleted long ago.
func (o *objectWatch) forgiveLosses() {
	o.objectsMu.Lock()
	defer o.objectsMu.Unlock()
	o.strict, o.destroyed = false, nil
}

// attach shows the watch what a process does to the stores. current is the URL of the one that it
// is configured with.
func (o *objectWatch) attach(p *process, current string, env *server.Environment) {
	u, open := &storeUser{o, p, current}, env.OpenStore
	env.FS = watchedDisk{env.FS, u}
	env.OpenStore = func(ctx context.Context, d coldstore.Description) (coldstore.Store, error) {
		store, err := open(ctx, d)
		if remote, ok := store.(remoteStore); ok { // a request is checked when it takes effect
			remote.Store = watchedStore{remote.Store, d.URL, u}
			return remote, err
		}
		if err != nil {
			return nil, err
		}
		o.note(&o.dirs, strings.TrimPrefix(d.URL, "dir:"))
		return watchedStore{store, d.URL, u}, nil
	}
}

func (o *objectWatch) note(set *map[string]bool, key string) {
	o.objectsMu.Lock()
	defer o.objectsMu.Unlock()
	if *set == nil {
		*set = make(map[string]bool)
	}
	(*set)[key] = true
}

// exists reports whether any store or disk has an object.
func (o *objectWatch) exists(key string) bool {
	stores := &o.cluster.stores
	stores.mu.Lock()
	shared := slices.Collect(maps.Values(stores.byURL))
	stores.mu.Unlock()
	for _, store := range shared {
		if _, err := store.Stat(context.Background(), key); err == nil {
			return true
		}
	}
	o.objectsMu.Lock()
	dirs := append(slices.Collect(maps.Keys(o.dirs)), localObjects)
	o.objectsMu.Unlock()
	for _, s := range o.cluster.Nodes() {
		for _, dir := range dirs {
			if isOn(s.FS(), dir, key) {
				return true
			}
		}
	}
	return false
}

func isOn(disk *Disk, dir, key string) bool {
	_, err := disk.Stat(path.Join(dir, key))
	return !errors.Is(err, fs.ErrNotExist)
}

// lost reports whether an object is missing through a fault of the servers.
func (o *objectWatch) lost(key string) bool {
	o.objectsMu.Lock()
	blamed := o.strict || o.destroyed[key]
	o.objectsMu.Unlock()
	return blamed && !o.exists(key)
}

// checkStates checks the object references of the replicas with the highest applied index in their
// group, on one server or, if only is nil, on all. Lagging replicas, and clusters superseded by a
// restore, may refer to objects that were correctly deleted.
func (o *objectWatch) checkStates(only *Server) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.noteAllApplied()
	for _, m := range o.machines {
		for _, r := range m.replicas {
			if (only == nil || only == m.server) && !o.reading[r] && o.isNewest(m, r, r.Raft.Applied()) {
				if o.reading == nil {
					o.reading = make(map[*watchedReplica]bool)
				}
				o.reading[r] = true
				go o.checkState(m, r) // its lock may be held while a disk hangs
			}
		}
	}
}

func (w *watch) noteAllApplied() {
	for _, m := range w.machines {
		w.noteApplied(m)
	}
}

func (w *watch) isNewest(m *machine, r *watchedReplica, applied uint64) bool {
	h := w.history(m)
	return h == w.newest && !h.rolledBack && slices.Contains(m.replicas, r) && applied >= w.group(m, r.ID).applied
}

func (o *objectWatch) checkState(m *machine, r *watchedReplica) {
	var applied uint64
	var objects []uint64
	r.View(func(state *stream.Machine) { applied, objects = r.Raft.Applied(), state.Objects() })
	o.mu.Lock()
	delete(o.reading, r)
	o.mu.Unlock()
	o.cluster.Count(watchedStates, min(len(objects), 1))
	for _, object := range objects {
		if key := coldobject.Of(r.ID, object).Key(); o.lost(key) {
			o.mu.Lock()
			o.noteAllApplied()
			if o.isNewest(m, r, applied) { // still, after the object was found missing
				o.failf("%s is gone, but group %d refers to it at index %d on %s", key, r.ID, applied, m.server)
			}
			o.mu.Unlock()
			return
		}
	}
}

// storeUser is a process that changes stores.
type storeUser struct {
	*objectWatch
	process *process
	current string
}

// open returns a store without faults or latency, and a name that distinguishes it from the same
// path on other disks.
func (u *storeUser) open(url string) (_ objstore.Conditional, name string, err error) {
	if d := (coldstore.Description{URL: url}); !d.Shared() {
		store, err := openDirectory(u.process.disk.FS.KillClone(), d, true)
		return store, fmt.Sprint(url, " on ", u.process.server), err
	}
	store, err := u.cluster.OpenStore(context.Background(), coldstore.Description{URL: url})
	return store, url, err
}

// has reports whether a store of the process has an object. url is "" for the node's data
// directory.
func (u *storeUser) has(url, key string) bool {
	if dir, isDir := strings.CutPrefix(url, "dir:"); isDir || url == "" {
		return isOn(u.process.disk.FS, cmp.Or(dir, localObjects), key)
	}
	store, _, err := u.open(url)
	if err == nil {
		_, err = store.Stat(context.Background(), key)
	}
	return err == nil
}

// published checks a root or a part of a backup that the process has written.
func (u *storeUser) published(url, key string) {
	if !isDocument(key) || u.process.dead.Load() {
		return
	}
	store, name, err := u.open(url)
	if err != nil {
		return
	}
	for _, d := range u.documents.newIn(store, name, key) {
		if d.backup == "" {
			u.cluster.Count(watchedRoots, 1)
		} else {
			u.cluster.Count(watchedBackups, 1)
		}
		for needed := range d.needs {
			if _, err := store.Stat(context.Background(), needed); err != nil && u.lost(needed) {
				u.failf("%s publishes %s in %s, but %s is gone", u.process.server, d, url, needed)
			}
		}
	}
}

// delete checks a deletion, which remove carries out.
func (u *storeUser) delete(url, key string, remove func() error) error {
	if url == u.current && !u.process.dead.Load() {
		u.documents.deleting(key)
	}
	if _, isObject := coldobject.ParseAnyKey(key); !isObject {
		return remove()
	}
	had := u.has(url, key)
	err := remove()
	if !had || u.has(url, key) || u.process.dead.Load() {
		return err
	}
	if url == "" {
		u.cluster.Count(watchedLocal, 1)
	}
	last := !u.exists(key)
	if last {
		u.note(&u.destroyed, key)
		u.checkStates(nil)
	}
	if u.current != "" && (last || url == u.current) {
		u.checkUnneeded(url, key)
	}
	return err
}

// checkUnneeded checks that no document in the current store refers to a deleted object. Those in a
// former store are stale.
func (u *storeUser) checkUnneeded(from, key string) {
	store, name, err := u.open(u.current)
	if err != nil {
		return
	}
	for _, d := range u.documents.allIn(store, name) {
		u.cluster.Count(watchedDeletions, 1)
		if d.needs[key] {
			u.failf("%s deletes %s from %q, but %s in %s refers to it", u.process.server, key, from, d, u.current)
		}
	}
}

// watchedStore is a store outside the data directory.
type watchedStore struct {
	coldstore.Store
	url  string
	user *storeUser
}

// Put implements objstore.Store.
func (s watchedStore) Put(ctx context.Context, key string, parts ...[]byte) error {
	defer s.user.published(s.url, key)
	return s.Store.Put(ctx, key, parts...)
}

// Create implements objstore.Conditional.
func (s watchedStore) Create(ctx context.Context, key string, parts ...[]byte) (v objstore.Version, err error) {
	if v, err = s.Store.Create(ctx, key, parts...); err == nil {
		s.user.published(s.url, key)
	}
	return v, err
}

// Replace implements objstore.Conditional.
func (s watchedStore) Replace(ctx context.Context, key string, old objstore.Version, parts ...[]byte) (v objstore.Version, err error) {
	if v, err = s.Store.Replace(ctx, key, old, parts...); err == nil {
		s.user.published(s.url, key)
	}
	return v, err
}

// Delete implements objstore.Store.
func (s watchedStore) Delete(ctx context.Context, key string) error {
	return s.user.delete(s.url, key, func() error { return s.Store.Delete(ctx, key) })
}

// watchedDisk shows the watch the deletions of objects in the data directory.
type watchedDisk struct {
	server.Disk
	user *storeUser
}

// Remove implements vfs.FS.
func (d watchedDisk) Remove(name string) error {
	if key, ok := strings.CutPrefix(name, localObjects+"/"); ok {
		return d.user.delete("", key, func() error { return d.Disk.Remove(name) })
	}
	return d.Disk.Remove(name)
}
