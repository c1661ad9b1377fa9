package peerstore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"
	"sync"
	"time"

	"ursula/core/objstore"
)

// Put implements objstore.Store. It stores the object locally, and then pushes it to the peers. It
// returns nil as soon as a majority, including this node, has the object, and ErrNoMajority as soon
// as that is impossible. After a success, pushes to slower peers may continue, but do not use
// parts. After an error, none continues.
func (b *Store) Put(ctx context.Context, key string, parts ...[]byte) error {
	l, err := b.locks.lock(ctx, key)
	if err != nil {
		return fmt.Errorf("put %s: %w", key, err)
	}
	if err := b.local.Put(ctx, key, parts...); err != nil {
		l.unlock()
		return err
	}
	if err := b.replicate(ctx, l, parts); err != nil {
		return fmt.Errorf("put %s: %w", key, err)
	}
	return nil
}

// replicate pushes a copy of an object to the peers. It does not use parts after it returns.
func (b *Store) replicate(ctx context.Context, l *keyLock, parts [][]byte) error {
	peers, size := b.peers(l.key), int64(objstore.Size(parts))
	var open func(context.Context) io.Reader
	switch {
	case len(peers) == 0:
	case b.distant:
		content := slices.Concat(parts...)
		open = func(context.Context) io.Reader { return bytes.NewReader(content) }
	default:
		var sum uint32
		for _, part := range parts {
			sum = crc32.Update(sum, crc32.IEEETable, part)
		}
		open = func(ctx context.Context) io.Reader {
			return &localReader{ctx: ctx, store: b.local, key: l.key, left: size, want: sum}
		}
	}
	push := func(ctx context.Context, peer string) error {
		err := b.remote.Put(ctx, peer, l.key, size, open(ctx))
		if err != nil {
			b.log.Debug("a peer did not take an object", "peer", peer, "key", l.key, "err", err)
		}
		return err
	}
	r := b.broadcast(context.WithoutCancel(ctx), peers, push)
	// With this node, half of the peers (rounded up) are a majority of all.
	err := r.await(ctx, (len(peers)+1)/2)
	b.detach(l, r, err == nil)
	return err
}

// localReader reads an object of the local store from its beginning.
type localReader struct {
	ctx    context.Context // context of the push that uses the reader
	store  objstore.Store
	key    string
	offset int64
	left   int64

	sum, want uint32 // checksums of what was read, and of what was put
}

// Read implements io.Reader. An object that ends early was replaced or damaged. Read withholds the
// end of one that differs from what was put, because one faulty disk would otherwise damage every
// copy.
func (r *localReader) Read(p []byte) (int, error) {
	if r.left == 0 {
		return 0, io.EOF
	}
	p = p[:min(int64(len(p)), r.left)]
	n, err := r.store.Get(r.ctx, r.key, p, r.offset)
	r.offset += int64(n)
	r.left -= int64(n)
	r.sum = crc32.Update(r.sum, crc32.IEEETable, p[:n])
	if r.left == 0 && r.sum != r.want {
		return 0, errors.New("the local copy differs from what was written")
	}
	if err == io.EOF {
		err = io.ErrUnexpectedEOF
	}
	return n, err
}

// round is one request to every peer.
type round struct {
	outcomes chan error // one from each peer; never blocks the sender
	left     int        // outcomes not yet received
	cancel   context.CancelFunc
}

// broadcast sends a request to all peers at once.
func (b *Store) broadcast(ctx context.Context, peers []string, request func(context.Context, string) error) *round {
	ctx, cancel := context.WithCancel(ctx)
	r := &round{outcomes: make(chan error, len(peers)), left: len(peers), cancel: cancel}
	for _, peer := range peers {
		b.workers.Go(func() {
			err := request(ctx, peer)
			if err != nil {
				err = fmt.Errorf("peer %s: %w", peer, err)
			}
			r.outcomes <- err
		})
	}
	return r
}

// await returns nil once need peers have succeeded, and an error once that is impossible or ctx is
// done.
func (r *round) await(ctx context.Context, need int) error {
	var failures []error
	for need > 0 {
		if need > r.left {
			return fmt.Errorf("%w: %w", ErrNoMajority, errors.Join(failures...))
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case err := <-r.outcomes:
			r.left--
			if err == nil {
				need--
			} else {
				failures = append(failures, err)
			}
		}
	}
	return nil
}

// awaitAll waits for every peer's answer, but no longer than ctx.
func (r *round) awaitAll(ctx context.Context) {
	for r.left > 0 {
		select {
		case <-ctx.Done():
			return
		case <-r.outcomes:
			r.left--
		}
	}
}

// drain waits for the outstanding requests. It cancels them when preempted is closed.
func (r *round) drain(preempted <-chan struct{}) {
	defer r.cancel()
	for r.left > 0 {
		select {
		case <-r.outcomes:
			r.left--
		case <-preempted:
			r.cancel()
			preempted = nil
		}
	}
}

// detach finishes a round that its caller no longer waits for, and then unlocks the key. If wanted
// is set and maxBackground allows, the outstanding requests continue in the background until they
// are preempted. Otherwise detach cancels them and waits.
func (b *Store) detach(l *keyLock, r *round, wanted bool) {
	if wanted && r.left > 0 {
		select {
		case b.background <- struct{}{}:
			b.workers.Go(func() {
				r.drain(l.preempted)
				l.unlock()
				<-b.background
			})
			return
		default:
		}
	}
	r.cancel()
	r.drain(nil)
	l.unlock()
}

// keyLocks serializes this node's changes to each object, on all members. Otherwise a background
// push could bring back an object that a later Delete removed, or read a mix of two versions while
// a Put replaces the local copy.
type keyLocks struct {
	mu    sync.Mutex
	byKey map[string]*keyLock
}

// keyLock is held by an operation from its call until the last peer has responded.
type keyLock struct {
	key       string
	preempted chan struct{} // closed to cancel the holder's background requests
	done      chan struct{} // closed by unlock
	once      sync.Once
	of        *keyLocks
}

// lock waits for a key's lock. It cancels the holder's background work, but not a call in progress.
func (l *keyLocks) lock(ctx context.Context, key string) (*keyLock, error) {
	for {
		mine, other := l.tryLock(key)
		if other == nil {
			return mine, nil
		}
		other.preempt()
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-other.done:
		}
	}
}

// tryLock acquires a key's lock, or returns the one that is held.
func (l *keyLocks) tryLock(key string) (mine, other *keyLock) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if other, ok := l.byKey[key]; ok {
		return nil, other
	}
	mine = &keyLock{key: key, preempted: make(chan struct{}), done: make(chan struct{}), of: l}
	l.byKey[key] = mine
	return mine, nil
}

// preemptAll cancels the background work of all holders.
func (l *keyLocks) preemptAll() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, held := range l.byKey {
		held.preempt()
	}
}

func (l *keyLock) preempt() { l.once.Do(func() { close(l.preempted) }) }

func (l *keyLock) unlock() {
	l.of.mu.Lock()
	delete(l.of.byKey, l.key)
	l.of.mu.Unlock()
	close(l.done)
}

// Delete waits for the peers, so that the next read does not find the object on one of them. It
// waits up to deleteTimeout for a majority, and for the rest as long as that took, plus
// stragglerGrace. Flushes are blocked meanwhile, so a slow peer must not cost more.
const (
	deleteTimeout  = time.Second
	stragglerGrace = 10 * time.Millisecond
)

// Delete implements objstore.Store. It deletes the local copy, and then those of the peers, whose
// failures it ignores. A peer that misses the request deletes its copy once its own state has
// forgotten the object.
func (b *Store) Delete(ctx context.Context, key string) error {
	l, err := b.locks.lock(ctx, key)
	if err != nil {
		return fmt.Errorf("delete %s: %w", key, err)
	}
	if err := b.local.Delete(ctx, key); err != nil {
		l.unlock()
		return err
	}
	peers, began := b.peers(key), time.Now()
	r := b.broadcast(context.WithoutCancel(ctx), peers, func(ctx context.Context, peer string) error {
		return b.remote.Delete(ctx, peer, key)
	})
	waiting, cancel := context.WithTimeout(ctx, deleteTimeout)
	defer cancel()
	_ = r.await(waiting, (len(peers)+1)/2)
	waiting, cancel = context.WithTimeout(waiting, time.Since(began)+stragglerGrace)
	defer cancel()
	r.awaitAll(waiting)
	b.detach(l, r, true)
	return nil
}
