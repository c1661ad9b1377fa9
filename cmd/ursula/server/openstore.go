package server

import (
	"context"
	"path/filepath"

	"ursula/cmd/ursula/coldstore"
	"ursula/core/objstore"
	"ursula/core/objstore/blockcache"
	"ursula/core/objstore/breaker"
	"ursula/core/objstore/dirstore"
	"ursula/core/objstore/observed"
)

// uncached is a store that keeps no copies.
type uncached struct{ objstore.Store }

// Forget implements objstore.Copies.
func (uncached) Forget(string) {}

// Ahead implements objstore.Copies.
func (uncached) Ahead(context.Context, string, int64, int64) {}

// openStore opens a store for cold objects, and for its records unless it is the directory
// within the data directory, which is locked with that.
func (s *Server) openStore(d coldstore.Description, cacheBytes int64) (objstore.Copies, objstore.Conditional, error) {
	if d.URL == "" {
		b, err := dirstore.Open(dirstore.Options{FS: s.env.FS, Dir: filepath.Join(s.config.Data, withinData)})
		if err != nil {
			return nil, nil, err
		}
		s.stores.closers = append(s.stores.closers, b.Close)
		return uncached{s.monitor.watch(b)}, nil, nil
	}
	store, err := s.env.OpenStore(context.Background(), d)
	if err != nil {
		return nil, nil, err
	}
	if d.Shared() {
		return s.guardStore(store, blockcache.Options{FS: s.env.FS, Dir: filepath.Join(s.config.Data, "cache"), Disk: cacheBytes})
	}
	s.stores.closers = append(s.stores.closers, store.Close)
	watched := s.monitor.watch(store)
	return uncached{watched}, watched, nil
}

// guardStore counts what a store in S3 is asked, spares it when it fails, and keeps copies
// of what it answers.
func (s *Server) guardStore(store coldstore.Store, copies blockcache.Options) (objstore.Copies, objstore.Conditional, error) {
	counted := observed.NewConditional(store, s.observing())
	guarded := s.monitor.watch(breaker.New(counted, s.log))
	copies.KeepFree = s.config.Room.OrDefault(s.config.SegmentBytes, s.hotMark(s.config.Hot.FlushAt)).High
	cache, err := blockcache.Open(guarded, copies)
	if err != nil {
		store.Close()
		return nil, nil, err
	}
	if s.store == nil && s.config.Cold.Store.Shared() { // and not a former one
		s.store, s.copies = counted.Store, cache
	}
	s.stores.closers = append(s.stores.closers, cache.Close, store.Close)
	return cache, guarded, nil
}
