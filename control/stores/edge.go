package stores

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"ursula/core/node"
	"ursula/core/objstore"
	"ursula/core/objstore/blockcache"
	"ursula/core/objstore/peerstore"
	"ursula/core/storage/vfs"
)

// Members gives an edge access to the objects on a cluster's nodes.
type Members struct {
	Remote    peerstore.Remote
	IDs       func() []string
	Reachable func() bool // whether any member is connected
}

// Archive gives an edge direct access to a shared store, bypassing the nodes.
type Archive struct {
	Roots   objstore.Conditional
	Objects objstore.Store
}

// OpenEdge opens the objects of an edge. They are read from the configured store, if there is one,
// and from the members when it lacks an object or fails. The Archive is zero unless the store is in
// S3.
func (s *Stack) OpenEdge(m Members) (_ node.Objects, archive Archive, err error) {
	l := s.options.Store
	members := peerstore.New(peerstore.Options{
		Local:  noObjects{},
		Remote: m.Remote,
		Peers:  func(string) []string { return m.IDs() },
		Logger: s.options.Log,
	})
	s.OnClose(members.Close)
	if l.URL == "" {
		return s.top(members, nil), archive, nil
	}
	cached, roots, err := s.open(l, s.edgeCache())
	if err != nil {
		s.close()
		return nil, archive, fmt.Errorf("%s: %w", l, err)
	}
	store := &fallback{Store: cached, peers: members, usable: m.Reachable}
	if l.Shared() {
		archive = Archive{roots, store}
	}
	return s.top(storeFirst{members, store}, cached), archive, nil
}

// edgeCache puts the block cache into a temporary file, if one can be created.
func (s *Stack) edgeCache() (cache blockcache.Options) {
	if !s.options.Store.Shared() || s.options.CacheBytes <= 0 {
		return cache
	}
	file, err := newUnlinkedFS(s.options.FS, os.TempDir())
	if err != nil {
		s.options.Log.Warn("copies of cold objects are kept in memory only", "error", err)
		return cache
	}
	return blockcache.Options{FS: file, Dir: os.TempDir(), Disk: s.options.CacheBytes}
}

// unlinkedFS is a file system with one unlinked file, which disappears even if the process is
// killed.
type unlinkedFS struct {
	vfs.FS
	file vfs.File
}

func newUnlinkedFS(files vfs.FS, dir string) (unlinkedFS, error) {
	name := filepath.Join(dir, "ursula-edge-"+rand.Text())
	file, err := files.Create(name)
	if err != nil {
		return unlinkedFS{}, err
	}
	return unlinkedFS{files, file}, files.Remove(name)
}

// Create implements vfs.FS.
func (u unlinkedFS) Create(string) (vfs.File, error) { return u.file, nil }

// Remove implements vfs.FS.
func (unlinkedFS) Remove(string) error { return nil }

// storeFirst reads from the store, and asks the members for objects that have not migrated there
// yet.
type storeFirst struct {
	objstore.Store // the members
	first          objstore.Store
}

// Get implements objstore.Store.
func (s storeFirst) Get(ctx context.Context, key string, dst []byte, offset int64) (int, error) {
	n, err := s.first.Get(ctx, key, dst, offset)
	if errors.Is(err, objstore.ErrNotFound) {
		return s.Store.Get(ctx, key, dst, offset)
	}
	return n, err
}

// Stat implements objstore.Store.
func (s storeFirst) Stat(ctx context.Context, key string) (objstore.Object, error) {
	object, err := s.first.Stat(ctx, key)
	if errors.Is(err, objstore.ErrNotFound) {
		return s.Store.Stat(ctx, key)
	}
	return object, err
}
