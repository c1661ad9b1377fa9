package peerstore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"log/slog"
	"sync"

	"ursula/core/objstore"
)

// maxBackground bounds the operations whose peers are still at work after the
// call returned. Beyond it Put cancels the pushes that it does not need, and Delete
// tells no peers: their mirrors do the rest.
const maxBackground = 8

// Options configure a Bucket. All but Logger are required.
type Options struct {
	// Local holds this node's copies.
	Local objstore.Store
	// Remote reaches the peers' local buckets.
	Remote Remote
	// Peers returns the ids of the other members that are to have an object, nearest first.
	// The caller must not change the slice afterwards.
	Peers  func(key string) []string
	Logger *slog.Logger // nil discards
}

// Store is a objstore.Store whose objects lie on the members of a cluster. An
// object must not be replaced while a peer reads it; the cold tier never uses a
// key twice.
type Store struct {
	local   objstore.Store
	remote  Remote
	peers   func(key string) []string
	log     *slog.Logger
	sources sources
	count   counters

	flights    flights
	background chan struct{} // one value for each operation that goes on after its call
	workers    sync.WaitGroup
}

var _ objstore.Store = (*Store)(nil)

// New returns a Bucket. Close it before its local bucket.
func New(o Options) *Store {
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	return &Store{
		local: o.Local, remote: o.Remote, peers: o.Peers, log: o.Logger,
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
	b.count.elsewhere(n)
	return n, err
}

// elsewhere reads from peers after the local bucket failed. A local copy that cannot be
// read counts as unavailable, not as missing.
func (b *Store) elsewhere(ctx context.Context, key string, local error, read func(peer string) error) error {
	err := b.sources.try(ctx, key, read)
	switch {
	case err == nil, err == io.EOF, errors.Is(local, objstore.ErrNotFound):
		return err
	case errors.Is(err, objstore.ErrNotFound):
		return fmt.Errorf("get %s: %w: no peer has it: %w", key, objstore.ErrUnavailable, local)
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
