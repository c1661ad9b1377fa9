// Package peerstore keeps a store's objects on the nodes of a cluster, for
// clusters without an object store that all nodes share.
//
// Each node has a local store. Store.Put makes an object durable in the local
// one and on enough peers that a majority of the members has it, and reads an
// object from a peer when the local store lacks it. The Mirror brings every
// object that the replicated state names to this node, and removes what the
// state has forgotten.
//
// Invariants: an acknowledged Put is durable on a majority of the members that
// there were when it began; what a peer sends is never forwarded; an object
// that the state names, or may come to name, is never removed; pushes that go
// on after their Put, fetches, and deletions that are told to peers are bounded
// in number.
//
// The package does not know what objects contain, how peers are reached, or what
// a group is: it sees peers through Remote and the state through Catalog.
// DESIGN.md beside this file says why an object survives, and why it is built
// this way.
package peerstore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"

	"ursula/core/objstore"
)

// maxBackground bounds the operations whose peers are still at work after the
// call returned. Beyond it Put cancels the pushes that it does not need, and Delete
// tells no peers: their mirrors do the rest.
const maxBackground = 8

// Options configure a Store. All but Logger are required.
type Options struct {
	// Local holds this node's copies.
	Local objstore.Store
	// Distant says that Local is reached over a network. Put then sends the peers a copy from memory instead of reading
	// the object back, because they would store a damaged response as their copy.
	Distant bool
	// Remote reaches the peers' local stores.
	Remote Remote
	// Peers returns the ids of the other members that are to have an object, nearest first.
	// The caller must not change the slice afterwards.
	Peers  func(key string) []string
	Logger *slog.Logger // nil discards
}

// Store is an objstore.Store whose objects lie on the members of a cluster. An
// object must not be replaced while a peer reads it; the cold tier never uses a
// key twice.
type Store struct {
	local   objstore.Store
	distant bool
	remote  Remote
	peers   func(key string) []string
	log     *slog.Logger
	sources sources

	flights    flights
	background chan struct{} // one value for each operation that goes on after its call
	workers    sync.WaitGroup
}

var _ objstore.Store = (*Store)(nil)

// New returns a Store. Close it before its local store.
func New(o Options) *Store {
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	return &Store{
		local: o.Local, distant: o.Distant, remote: o.Remote, peers: o.Peers, log: o.Logger,
		sources:    sources{peers: o.Peers},
		flights:    flights{byKey: make(map[string]*flight)},
		background: make(chan struct{}, maxBackground),
	}
}

// Close ends the background work of calls that have returned, and waits for it.
// Calls must not be under way.
func (b *Store) Close() {
	b.flights.hurry()
	b.workers.Wait()
}

// Get implements objstore.Store. What this node lacks, or has a copy of that its
// disk does not give back, is read from a peer, and not kept: that is the Mirror's
// task. It returns objstore.ErrNotFound only if all members said so, else
// objstore.ErrUnavailable.
func (b *Store) Get(ctx context.Context, key string, dst []byte, offset int64) (n int, err error) {
	n, err = b.local.Get(ctx, key, dst, offset)
	if err == nil || err == io.EOF || ctx.Err() != nil {
		return n, err
	}
	err = b.elsewhere(ctx, key, err, func(peer string) error {
		n, err = b.remote.Get(ctx, peer, key, dst, offset)
		return err
	})
	return n, err
}

// elsewhere reads from peers after the local store failed. A local copy that cannot be
// read counts as unavailable, not as missing.
func (b *Store) elsewhere(ctx context.Context, key string, local error, read func(peer string) error) error {
	err := b.sources.try(ctx, key, read)
	switch {
	case err == nil, err == io.EOF, errors.Is(local, objstore.ErrNotFound):
		return err
	case errors.Is(err, objstore.ErrNotFound):
		return fmt.Errorf("get %s: %w", key, objstore.Unavailable(fmt.Errorf("no peer has it: %w", local)))
	}
	return fmt.Errorf("%w; the copy here: %w", err, local)
}

// Stat implements objstore.Store, with the errors of Get.
func (b *Store) Stat(ctx context.Context, key string) (objstore.Object, error) {
	object, err := b.local.Stat(ctx, key)
	if err == nil || ctx.Err() != nil {
		return object, err
	}
	err = b.elsewhere(ctx, key, err, func(peer string) error {
		object, err = b.remote.Stat(ctx, peer, key)
		return err
	})
	return object, err
}

// List implements objstore.Store for the objects that this node has. Each node
// looks after its own: what others have too many, their mirrors remove.
func (b *Store) List(ctx context.Context, prefix string) iter.Seq2[objstore.Object, error] {
	return b.local.List(ctx, prefix)
}

// ErrNoMajority says that too few members took an object. Put can be tried again.
var ErrNoMajority = errors.New("no majority of the members has the object")

// Remote is the local store of each peer. Its methods may be called
// concurrently, return soon after ctx is done, and give up by themselves on a
// peer that makes no progress. Nothing that arrives damaged is taken for good.
// Keys are as in objstore.Store, and so are the errors of a peer that answers.
type Remote interface {
	// Put stores size bytes, read from r, in the store of a peer, atomically.
	// When it returns nil they are durable there.
	Put(ctx context.Context, peer, key string, size int64, r io.Reader) error
	// Get is objstore.Store's at a peer.
	Get(ctx context.Context, peer, key string, dst []byte, offset int64) (int, error)
	// Stat is objstore.Store's at a peer.
	Stat(ctx context.Context, peer, key string) (objstore.Object, error)
	// Delete is objstore.Store's at a peer.
	Delete(ctx context.Context, peer, key string) error
}

// sources asks one peer after the other for an object.
type sources struct {
	peers func(key string) []string
	last  atomic.Pointer[string] // the peer that served last, which is asked first
}

// try calls read with one peer after the other until one has the object, and
// returns that outcome, io.EOF included. It returns objstore.ErrNotFound only if
// every peer said so: one that does not answer may have the object.
func (s *sources) try(ctx context.Context, key string, read func(peer string) error) error {
	var failures []error
	for _, peer := range s.order(key) {
		err := read(peer)
		switch {
		case err == nil || err == io.EOF:
			s.last.Store(&peer)
			return err
		case ctx.Err() != nil:
			return fmt.Errorf("get %s from peer %s: %w", key, peer, ctx.Err())
		case !errors.Is(err, objstore.ErrNotFound):
			failures = append(failures, fmt.Errorf("peer %s: %w", peer, err))
		}
	}
	if len(failures) == 0 {
		return fmt.Errorf("get %s: %w", key, objstore.ErrNotFound)
	}
	return fmt.Errorf("get %s: %w", key, objstore.Unavailable(errors.Join(failures...)))
}

// order is the peers as the caller orders them, but the last that served first.
func (s *sources) order(key string) []string {
	peers, last := s.peers(key), s.last.Load()
	if last == nil {
		return peers
	}
	ordered := slices.Clone(peers)
	if i := slices.Index(ordered, *last); i > 0 {
		copy(ordered[1:], ordered[:i])
		ordered[0] = *last
	}
	return ordered
}
