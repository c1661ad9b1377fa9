package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"path/filepath"
	"slices"
	"time"

	"ursula/core/httpapi/ports"

	"ursula/cmd/ursula/coldstore"
	"ursula/control/admin"
	"ursula/core/cold/manifest"
	"ursula/core/node"
	"ursula/core/objstore"
	"ursula/core/objstore/moving"
)

// purgeSlice is how long one admin request deletes objects.
const purgeSlice = 5 * time.Second

// formerStores are the object stores that this node has left. Only Purge deletes from them.
type formerStores struct {
	stores    *coldStores
	node      *node.Node
	data      string // the data directory
	options   func(d coldstore.Description, former, present objstore.Store) moving.Options
	openStore func(context.Context, coldstore.Description) (coldstore.Store, error)
	log       *slog.Logger
	turn      chan struct{} // has an element during a purge
}

var _ admin.FormerStores = (*formerStores)(nil)

// openFormerStores serves the admin API for former stores, and reminds the operator of them.
func (s *Server) openFormerStores() (*formerStores, error) {
	f := &formerStores{
		openStore: s.env.OpenStore,
		stores:    &s.stores, node: s.node, data: s.config.Data, options: s.moveFrom, log: s.log, turn: make(chan struct{}, 1),
	}
	secret, err := s.openSecret()
	if err != nil {
		return nil, err
	}
	for _, k := range f.kept() {
		f.remind(k.Description)
	}
	h := admin.NewFormerStores(f, secret.Get, s.log)
	s.stores.admin.Store(&h)
	return f, nil
}

// serveAdmin answers requests below /v1/node/former-stores.
func (c *coldStores) serveAdmin(w http.ResponseWriter, r *http.Request) {
	if h := c.admin.Load(); h != nil {
		(*h).ServeHTTP(w, r)
		return
	}
	ports.Starting(w)
}

func (f *formerStores) kept() []coldstore.Kept {
	if f.stores.history == nil { // the engine is not durable
		return nil
	}
	return f.stores.history.Kept()
}

func (f *formerStores) remind(d coldstore.Description) {
	f.log.Warn("a former store still holds a copy of the data; delete it with ursula ctl cold purge", "store", d.Name())
}

// retire records that a move is complete. A store is forgotten if it holds nothing of ours, or is
// the present one under another name.
func (f *formerStores) retire(ctx context.Context, m move) error {
	used, err := holdsData(ctx, m.store)
	if err != nil {
		return err
	}
	if !used || m.Stats().Same {
		return f.stores.history.Forget(m.from.URL)
	}
	f.remind(m.from)
	return f.stores.history.Keep(coldstore.Kept{Description: m.from})
}

// holdsData reports whether a store has anything that a purge would delete.
func holdsData(ctx context.Context, b objstore.Store) (bool, error) {
	for object, err := range b.List(ctx, "") {
		if err != nil || manifest.IsStoreKey(object.Key) {
			return err == nil, err
		}
	}
	return false, nil
}

// List implements admin.FormerStores.
func (f *formerStores) List() (all []admin.FormerStore) {
	if f.stores.history == nil {
		return nil
	}
	for _, d := range f.stores.history.Former() {
		all = append(all, admin.FormerStore{Store: d.Name(), Endpoint: d.Endpoint})
	}
	for _, k := range f.kept() {
		all = append(all, admin.FormerStore{Store: k.Name(), Endpoint: k.Endpoint, Copied: true})
	}
	return all
}

// Purge implements admin.FormerStores.
func (f *formerStores) Purge(ctx context.Context, r admin.PurgeRequest) (done admin.Purged, err error) {
	select {
	case f.turn <- struct{}{}:
		defer func() { <-f.turn }()
	case <-ctx.Done():
		return done, ctx.Err()
	}
	k, err := f.find(r.Store)
	if err != nil {
		return done, err
	}
	store, release, err := f.open(ctx, k.Description)
	if err != nil {
		return done, err
	}
	defer release()
	if err := f.checkOwner(ctx, k.Description, store); err != nil {
		return done, err
	}
	for _, b := range []objstore.Store{store, f.stores.present} {
		if err := manifest.CheckOverlap(ctx, b); errors.Is(err, manifest.ErrOverlap) {
			return done, fmt.Errorf("%w: %w", moving.ErrNeeded, err)
		} else if err != nil {
			return done, err
		}
	}
	k.Purging = true
	if err := f.stores.history.Keep(k); err != nil {
		return done, err
	}
	purge := moving.Purge{
		Options: f.options(k.Description, store, f.stores.present), Last: identityObject, WithBackups: r.WithBackups, Slice: purgeSlice,
	}
	if done.Deleted, done.Left, err = purge.Run(ctx, f.node); err != nil || done.Left > 0 {
		return done, err
	}
	f.log.Info("purged a former store", "store", k.Name())
	return done, f.stores.history.Forget(k.URL)
}

// find returns the kept store with a name.
func (f *formerStores) find(name string) (coldstore.Kept, error) {
	for _, k := range f.kept() {
		if k.Name() == name {
			return k, nil
		}
	}
	if slices.ContainsFunc(f.List(), func(s admin.FormerStore) bool { return s.Store == name }) {
		return coldstore.Kept{}, fmt.Errorf("%w: its objects are not all copied yet", moving.ErrNeeded)
	}
	return coldstore.Kept{}, fmt.Errorf("%w: %q", admin.ErrNoFormerStore, name)
}

// open returns a former store. One that a move has opened is reused, because a directory stays locked.
func (f *formerStores) open(ctx context.Context, d coldstore.Description) (_ objstore.Conditional, release func(), _ error) {
	for _, m := range f.stores.moves {
		if m.from.URL == d.URL && m.records != nil {
			return m.records, func() {}, nil
		}
	}
	if d.URL == "" {
		path, err := filepath.Abs(filepath.Join(f.data, withinData))
		if err != nil {
			return nil, nil, err
		}
		d.URL = "dir:" + path
	}
	store, err := f.openStore(ctx, d)
	if err != nil {
		return nil, nil, err
	}
	return store, store.Close, nil
}

// checkOwner refuses a store that another cluster has taken over, for example by a restore.
func (f *formerStores) checkOwner(ctx context.Context, d coldstore.Description, store objstore.Conditional) error {
	theirs, err := manifest.ReadIdentity(ctx, store)
	if errors.Is(err, objstore.ErrNotFound) {
		if !d.Shared() { // the directories of members have no identity
			return nil
		}
		if used, err := holdsData(ctx, store); !used {
			return err
		}
		return fmt.Errorf("%w: it has no %s, so its objects may be another cluster's", moving.ErrNeeded, identityObject)
	}
	if err != nil {
		return err
	}
	ours, err := node.ReadStoreIdentity(ctx, f.node)
	if err == nil && ours != theirs {
		err = fmt.Errorf("%w: it belongs to another cluster, which may have been restored from it", moving.ErrNeeded)
	}
	return err
}
