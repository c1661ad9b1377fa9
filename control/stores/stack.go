// Package stores opens the object stores of a server, and migrates objects when --cold changes.
//
// A Stack wraps each store in its layers: an observer (statistics, health and circuit breaker) and
// the block cache. A Manager adds what a node needs: the History of its stores, the claim of the
// current one, the migration from former ones, and their purge. In a cluster, Peers copies objects
// between the members' disks until all of them share one store. DESIGN.md has the reasons.
package stores

import (
	"context"
	"log/slog"
	"path/filepath"

	"ursula/control/placement"
	"ursula/core/base/ask"
	"ursula/core/base/pacer"
	"ursula/core/cold/audit"
	"ursula/core/objstore"
	"ursula/core/objstore/blockcache"
	"ursula/core/objstore/dirstore"
	"ursula/core/objstore/observed"
	"ursula/core/storage/vfs"
)

// Directories inside the data directory.
const (
	LocalDir    = "cold"     // cold objects, when no store is configured
	volatileDir = "volatile" // replaces LocalDir for an engine that is not durable
	cacheDir    = "cache"    // the block cache
)

// Options configure the stores of one server.
type Options struct {
	Pacer *pacer.Pacer // optional
	FS    vfs.FS
	Data  string // the data directory; an edge has none

	Store objstore.Location // the current store
	// Local means that the data directory was chosen explicitly, so it may replace another store.
	Local    bool
	Volatile bool // nothing outlives the process

	CacheBytes int64 // size of the block cache on disk
	KeepFree   int64 // free space that the cache leaves on its disk

	CacheMemory int64 // size of the block cache in memory; 0: its default
	// Receivers limits concurrent pushes from members; fetches get half as many; 0: the defaults.
	Receivers int

	// Open opens a store outside the data directory.
	Open    func(context.Context, objstore.Location) (objstore.Opened, error)
	Observe observed.Options
	Fail    func(error) // stops the server
	Log     *slog.Logger
}

// Stack holds the open stores of a server. Its fields describe the current store, and are set
// when that is opened.
type Stack struct {
	Calls *observed.Store   // counts requests
	Cache *blockcache.Cache // nil unless the store is in S3
	// Monitor reports health; nil for a volatile store, and at an edge without one.
	Monitor *observed.Store
	Auditor audit.Auditor // receives reports of missing objects and write conflicts

	options   Options
	closers   []func()
	versioned objstore.VersionKeeper // the current store, if it can tell
	onDisk    directoryMaker         // the current store, if it is a directory
}

// Location returns where the current store is.
func (s *Stack) Location() objstore.Location { return s.options.Store }

// Bill returns what the requests to the current store have cost. Only S3 costs anything.
func (s *Stack) Bill() placement.Bill {
	if !s.options.Store.Shared() {
		return placement.Bill{}
	}
	return billOf(s.Calls.Stats())
}

func billOf(c observed.Stats) placement.Bill {
	return placement.Bill{
		Gets: int64(c[observed.Get].Count), Stats: int64(c[observed.Stat].Count), Puts: int64(c[observed.Put].Count),
		Deletes: int64(c[observed.Delete].Count), Lists: int64(c[observed.List].Count), Dollars: c.Dollars(),
	}
}

// OnClose registers a function to run when the stores are closed. A node does that after its
// final checkpoint, while it still holds the data directory.
func (s *Stack) OnClose(f func()) { s.closers = append(s.closers, f) }

func (s *Stack) close() {
	for _, f := range s.closers {
		f()
	}
	s.closers = nil
}

// open opens a store. Objects are read through the cache, and manifest documents bypass it. The
// store inside the data directory has no documents, and needs no lock of its own.
func (s *Stack) open(l objstore.Location, cache blockcache.Options) (objects objstore.Store, documents objstore.Conditional, err error) {
	var store objstore.Opened
	if l.URL == "" {
		store, err = dirstore.Open(dirstore.Options{FS: s.options.FS, Dir: filepath.Join(s.options.Data, LocalDir)})
	} else {
		store, err = s.options.Open(context.Background(), l)
	}
	if err != nil {
		return nil, nil, err
	}
	defer s.OnClose(store.Close) // after the cache
	current := l.URL == s.options.Store.URL
	if current {
		s.versioned, _ = store.(objstore.VersionKeeper)
		s.onDisk, _ = store.(directoryMaker)
	}
	documents = store
	if !l.Shared() {
		documents = directory{store, ask.NewDisk(directoryTimeout)}
	}
	documents = s.observe(documents, l.Shared(), current)
	switch {
	case l.URL == "":
		return documents, nil, nil
	case !l.Shared():
		return documents, documents, nil
	}
	cache.KeepFree, cache.Memory, cache.Pacer = s.options.KeepFree, s.options.CacheMemory, s.options.Pacer
	cached, err := blockcache.Open(documents, cache)
	if err != nil {
		return nil, nil, err
	}
	s.OnClose(cached.Close)
	if current {
		s.Cache = cached
	}
	return cached, documents, nil
}

// observe wraps a store in an observer, unless it is a former store in a directory. Calls to S3 are
// measured here and pass a circuit breaker. Calls to a directory are measured in top, where they
// include the other members' disks.
func (s *Stack) observe(store objstore.Conditional, inS3, current bool) objstore.Conditional {
	if !inS3 && !current {
		return store
	}
	var o observed.Options
	if inS3 {
		o = s.options.Observe
		o.Breaker, o.Log = true, s.options.Log
	}
	if !current {
		return observed.NewConditional(store, o)
	}
	o.NotFound, o.Conflict = s.Auditor.NotFound, s.Auditor.Conflict
	observer := observed.NewConditional(store, o)
	s.Monitor = observer.Store
	if inS3 {
		s.Calls = observer.Store
	}
	return observer
}

// top returns the store as a node uses it. It reads and writes through store, and sends cache hints
// to cached. Requests are counted here unless the current store counts them behind its cache.
func (s *Stack) top(store, cached objstore.Store) top {
	if s.Calls == nil {
		s.Calls = observed.New(store, s.options.Observe)
		store = s.Calls
	}
	return top{store, cached, s}
}

type top struct {
	objstore.Store
	cached objstore.Store
	stack  *Stack
}

// Close implements node.Objects.
func (t top) Close() { t.stack.close() }

// Forget implements objstore.Copies.
func (t top) Forget(key string) { objstore.Forget(t.cached, key) }

// ReadAhead implements objstore.Copies.
func (t top) ReadAhead(paged bool) objstore.ReadAhead {
	return objstore.NewReadAhead(t.cached, paged)
}

// withManifest is the top of a stack whose store has a manifest. It is an objstore.Conditional.
type withManifest struct {
	top
	objstore.Versioned
	unverified objstore.Store
}

// Unverified implements node.Unverified.
func (w withManifest) Unverified() objstore.Store { return w.unverified }
