// Package peerstore keeps a store's objects on the nodes of a cluster, for
// clusters without an object store that all nodes share.
//
// Each node has a local store. Store.Put makes an object durable locally and on enough peers to
// form a majority. Reads fall back to a peer if the local store lacks an object. The Mirror fetches
// every object that the replicated state references, and deletes those that the state has
// forgotten.
//
// Invariants: an acknowledged Put is durable on a majority of the members as of its start; an
// object received from a peer is never forwarded; an object that the state references, or may
// reference later, is never deleted; the numbers of background pushes, fetches and remote deletions
// are bounded.
//
// The package does not know what objects contain, how peers are reached, or what a group is: it
// sees peers through Remote and the state through Catalog. DESIGN.md has the reasons.
package peerstore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"log/slog"
	"sync"
	"time"

	"ursula/core/base/ask"
	"ursula/core/objstore"
)

// maxBackground limits the operations whose requests to peers continue after the call has returned.
// Beyond it, Put and Delete cancel their outstanding requests, and leave the rest to the peers'
// mirrors.
const maxBackground = 8

// Options configure a Store. All but Logger are required.
type Options struct {
	// Local holds this node's copies. Its reads must honor their context, or they delay a result
	// that a peer has already delivered.
	Local objstore.Store
	// Distant says that Local is reached over a network. Put then sends the peers a copy from
	// memory instead of reading the object back, because they would store a damaged response as
	// their copy.
	Distant bool
	// Remote reaches the peers' local stores.
	Remote Remote
	// Peers returns the ids of the other members that are to have an object, nearest first.
	// The caller must not change the slice afterwards.
	Peers  func(key string) []string
	Logger *slog.Logger // nil discards
}

// Store is an objstore.Store that replicates objects across the members of a cluster. An object
// must not be replaced while a peer reads it; the cold tier never reuses a key.
type Store struct {
	local   objstore.Store
	distant bool
	remote  Remote
	peers   func(key string) []string
	log     *slog.Logger
	sources sources
	own     ask.Preferred // the local store, before the peers

	locks      keyLocks
	background chan struct{} // semaphore for maxBackground
	workers    sync.WaitGroup
}

var _ objstore.Store = (*Store)(nil)

// New returns a Store. Close it before its local store.
func New(o Options) *Store {
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	return &Store{
		local:      o.Local,
		distant:    o.Distant,
		remote:     o.Remote,
		peers:      o.Peers,
		log:        o.Logger,
		sources:    sources{peers: o.Peers},
		locks:      keyLocks{byKey: make(map[string]*keyLock)},
		background: make(chan struct{}, maxBackground),
	}
}

// Close cancels background work and waits for it. It must not be called concurrently with other
// methods.
func (b *Store) Close() {
	b.locks.preemptAll()
	b.workers.Wait()
}

// Get implements objstore.Store. If the local read fails or is slow, it reads from a peer. It
// stores no copy; that is the Mirror's job. It fails with objstore.ErrNotFound only if all members
// do, and otherwise with objstore.ErrUnavailable.
func (b *Store) Get(ctx context.Context, key string, dst []byte, offset int64) (int, error) {
	return readAnywhere(ctx, b, key, dst,
		func(ctx context.Context, dst []byte) (int, error) { return b.local.Get(ctx, key, dst, offset) },
		func(ctx context.Context, peer string, dst []byte) (int, error) {
			return b.remote.Get(ctx, peer, key, dst, offset)
		})
}

// Stat implements objstore.Store, with the errors of Get.
func (b *Store) Stat(ctx context.Context, key string) (objstore.Object, error) {
	return readAnywhere(ctx, b, key, nil,
		func(ctx context.Context, _ []byte) (objstore.Object, error) { return b.local.Stat(ctx, key) },
		func(ctx context.Context, peer string, _ []byte) (objstore.Object, error) {
			return b.remote.Stat(ctx, peer, key)
		})
}

// readAnywhere reads from the local store, and from peers if that fails or is late. A local copy
// that cannot be read counts as unavailable, not as missing.
func readAnywhere[T any](ctx context.Context, b *Store, key string, dst []byte,
	here func(context.Context, []byte) (T, error), at func(context.Context, string, []byte) (T, error),
) (T, error) {
	var own, theirs T
	local, err := objstore.ErrUnavailable, objstore.ErrUnavailable // until they are asked
	patience := ask.HedgeDelay + ask.TimeFor(len(dst))
	fromPeer := b.own.Fill(ctx, patience, dst, func(ctx context.Context, dst []byte) bool {
		own, local = here(ctx, dst)
		return answered(local)
	}, func(ctx context.Context, dst []byte) bool {
		theirs, err = fromPeers(ctx, &b.sources, patience, key, dst, at)
		return answered(err)
	})
	switch {
	case fromPeer:
		return theirs, err
	case answered(local):
		return own, local
	case ctx.Err() != nil:
		return own, fmt.Errorf("get %s: %w", key, ctx.Err())
	case errors.Is(local, objstore.ErrNotFound) && errors.Is(err, objstore.ErrNotFound):
		return theirs, err
	case errors.Is(local, objstore.ErrNotFound):
		return theirs, fmt.Errorf("%w: %w", objstore.ErrNoCopyInReach, err)
	case errors.Is(err, objstore.ErrNotFound):
		return theirs, fmt.Errorf("get %s: %w", key, objstore.Unavailable(fmt.Errorf("no peer has it: %w", local)))
	}
	return theirs, fmt.Errorf("%w; the copy here: %w", err, local)
}

func answered(err error) bool { return err == nil || err == io.EOF }

// List implements objstore.Store for this node's objects only. The other members' mirrors delete
// their own surplus copies.
func (b *Store) List(ctx context.Context, prefix string) iter.Seq2[objstore.Object, error] {
	return b.local.List(ctx, prefix)
}

// ErrNoMajority means that too few members stored an object. Put can be retried.
var ErrNoMajority = errors.New("no majority of the members has the object")

// Remote gives access to the peers' local stores. Its methods are safe for concurrent use, return
// soon after ctx is done, and time out if a peer makes no progress. They must detect corruption in
// transit. Keys, and the errors of a peer that responds, are as in objstore.Store.
type Remote interface {
	// Put stores size bytes, read from r, in the store of a peer, atomically.
	// When it returns nil they are durable there.
	Put(ctx context.Context, peer, key string, size int64, r io.Reader) error
	// Delete, Get and Stat call the objstore.Store method of the same name on a peer.
	Delete(ctx context.Context, peer, key string) error
	RemoteReader
}

// RemoteReader is the part of Remote that reads.
type RemoteReader interface {
	Get(ctx context.Context, peer, key string, dst []byte, offset int64) (int, error)
	Stat(ctx context.Context, peer, key string) (objstore.Object, error)
}

// fromPeers calls read with the peers in turn (see ask.Fill) until one has the object, and
// returns that outcome, io.EOF included. It returns objstore.ErrNotFound only if
// every peer said so: one that does not answer may have the object.
func fromPeers[T any](ctx context.Context, s *sources, patience time.Duration, key string, dst []byte,
	read func(ctx context.Context, peer string, dst []byte) (T, error),
) (none T, err error) {
	last, began := s.last.Load(), time.Now()
	peers := s.order(key, last)
	answers, outcomes := make([]T, len(peers)), make([]error, len(peers))
	winner := ask.Fill(ctx, patience, len(peers), dst, func(ctx context.Context, i int, dst []byte) bool {
		answers[i], outcomes[i] = read(ctx, peers[i], dst)
		return answered(outcomes[i])
	})
	if winner != ask.Nobody {
		s.served(last, peers[winner], time.Since(began) > patience/slowShare)
		return answers[winner], outcomes[winner]
	}
	if ctx.Err() != nil {
		return none, fmt.Errorf("get %s from a peer: %w", key, ctx.Err())
	}
	var failures []error
	for i, err := range outcomes {
		if !errors.Is(err, objstore.ErrNotFound) {
			failures = append(failures, fmt.Errorf("peer %s: %w", peers[i], err))
		}
	}
	if len(failures) == 0 {
		return none, fmt.Errorf("get %s: %w", key, objstore.ErrNotFound)
	}
	return none, fmt.Errorf("get %s: %w", key, objstore.Unavailable(errors.Join(failures...)))
}
