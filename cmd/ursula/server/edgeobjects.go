package server

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"iter"
	"os"
	"path/filepath"

	edgeserver "ursula/edge/server"

	"ursula/cmd/ursula/coldstore"
	"ursula/cmd/ursula/config"
	"ursula/core/node"
	"ursula/core/objstore"
	"ursula/core/objstore/blockcache"
	"ursula/core/objstore/fallback"
	"ursula/core/objstore/peerstore"
	"ursula/core/storage/vfs"
	"ursula/edge/archive"
)

// edgeObjects are the cold objects as an edge reads them: from their store, if the edge was told
// of it, and otherwise from the members.
type edgeObjects struct {
	node.Objects
	copies objstore.Copies
	close  func()
}

// Close implements node.Objects.
func (o edgeObjects) Close() {
	o.Objects.Close()
	o.close()
}

// Forget implements objstore.Copies.
func (o edgeObjects) Forget(key string) { o.copies.Forget(key) }

// Ahead implements objstore.Copies.
func (o edgeObjects) Ahead(ctx context.Context, key string, offset, length int64) {
	o.copies.Ahead(ctx, key, offset, length)
}

func (s *Server) openEdgeObjects() (node.Objects, error) {
	store, err := s.openEdgeStore()
	if err != nil {
		return nil, err
	}
	members := peerstore.New(peerstore.Options{
		Local: noObjects{}, Remote: s.edge.Objects, Peers: func(string) []string { return s.edge.View.IDs() }, Logger: s.log,
	})
	store = &fallback.Store{Copies: store, Peers: members, Usable: func() bool {
		return s.config.Cold.Store.URL != "" && s.edge.Reachable() != ""
	}}
	if s.edge.archive.Objects != nil {
		s.edge.archive.Objects = store
	}
	return edgeObjects{s.observe(storeFirst{members, store}), store, s.stores.close}, nil
}

// storeFirst reads from the store, and asks the members for objects that it does not have: all of
// them without a store, and some while the cluster moves them there.
type storeFirst struct {
	node.Objects // the members'
	store        objstore.Store
}

// Get implements objstore.Store.
func (o storeFirst) Get(ctx context.Context, key string, dst []byte, offset int64) (int, error) {
	n, err := o.store.Get(ctx, key, dst, offset)
	if errors.Is(err, objstore.ErrNotFound) {
		return o.Objects.Get(ctx, key, dst, offset)
	}
	return n, err
}

// Stat implements objstore.Store.
func (o storeFirst) Stat(ctx context.Context, key string) (objstore.Object, error) {
	object, err := o.store.Stat(ctx, key)
	if errors.Is(err, objstore.ErrNotFound) {
		return o.Objects.Stat(ctx, key)
	}
	return object, err
}

// openEdgeStore opens the store that the configuration names.
func (s *Server) openEdgeStore() (objstore.Copies, error) {
	d := s.config.Cold.Store
	if d.URL == "" {
		return uncached{noObjects{}}, nil
	}
	store, err := s.env.OpenStoreForReading(context.Background(), d)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", d, err)
	}
	if d.Shared() {
		copies, roots, err := s.guardEdgeStore(store)
		s.edge.archive = archive.Options{Roots: roots, Objects: copies, HeartbeatEvery: s.heartbeat, PieceBytes: edgeserver.PieceBytes}
		if s.config.Stale == config.StaleServe {
			s.edge.archive.StaleReads = archive.Serve
		}
		return copies, err
	}
	s.stores.closers = append(s.stores.closers, store.Close)
	return uncached{s.monitor.watch(store)}, nil
}

// guardEdgeStore keeps copies of what the store answers in a temporary file, if there is room for one.
func (s *Server) guardEdgeStore(store coldstore.Store) (objstore.Copies, objstore.Conditional, error) {
	var copies blockcache.Options
	if size := s.config.Cold.CacheBytes; size > 0 {
		file, err := newUnnamed(s.env.FS, os.TempDir())
		if err != nil {
			s.log.Warn("copies of cold objects are kept in memory only", "error", err)
		} else {
			copies = blockcache.Options{FS: file, Dir: os.TempDir(), Disk: size}
		}
	}
	return s.guardStore(store, copies)
}

// unnamed is a file system with one file, which has no name: it goes with the process, even if that is killed.
type unnamed struct {
	vfs.FS
	file vfs.File
}

func newUnnamed(files vfs.FS, dir string) (u unnamed, err error) {
	u.FS = files
	name := filepath.Join(dir, "ursula-edge-"+rand.Text())
	if u.file, err = u.FS.Create(name); err != nil {
		return u, err
	}
	return u, u.FS.Remove(name)
}

// Create implements vfs.FS.
func (u unnamed) Create(string) (vfs.File, error) { return u.file, nil }

// Remove implements vfs.FS.
func (unnamed) Remove(string) error { return nil }

// readOnly is a bucket of which edges read cold objects, and nothing else: others have metadata entries, with
// the admin secret among them.
type readOnly struct{ objstore.Store }

// Refusals of what edges may not do.
var (
	errReadOnly = fmt.Errorf("%w: edges must not change objects", objstore.ErrKey)
	errPrivate  = fmt.Errorf("%w: edges read cold objects only", objstore.ErrKey)
)

// Get implements objstore.Store.
func (b readOnly) Get(ctx context.Context, key string, dst []byte, offset int64) (int, error) {
	if !isColdObject(key) {
		return 0, errPrivate
	}
	return b.Store.Get(ctx, key, dst, offset)
}

// Stat implements objstore.Store.
func (b readOnly) Stat(ctx context.Context, key string) (objstore.Object, error) {
	if !isColdObject(key) {
		return objstore.Object{}, errPrivate
	}
	return b.Store.Stat(ctx, key)
}

// Put implements objstore.Store.
func (readOnly) Put(context.Context, string, ...[]byte) error { return errReadOnly }

// Delete implements objstore.Store.
func (readOnly) Delete(context.Context, string) error { return errReadOnly }

// noObjects is a bucket that has none.
type noObjects struct{}

var _ objstore.Store = noObjects{}

// Put implements objstore.Store.
func (noObjects) Put(context.Context, string, ...[]byte) error { return errReadOnly }

// Get implements objstore.Store.
func (noObjects) Get(context.Context, string, []byte, int64) (int, error) {
	return 0, objstore.ErrNotFound
}

// Stat implements objstore.Store.
func (noObjects) Stat(context.Context, string) (objstore.Object, error) {
	return objstore.Object{}, objstore.ErrNotFound
}

// Delete implements objstore.Store.
func (noObjects) Delete(context.Context, string) error { return errReadOnly }

// List implements objstore.Store.
func (noObjects) List(context.Context, string) iter.Seq2[objstore.Object, error] {
	return func(func(objstore.Object, error) bool) {}
}
