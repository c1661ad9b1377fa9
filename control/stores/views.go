package stores

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"sync"
	"sync/atomic"

	"ursula/core/base/ask"
	"ursula/core/cold/coldobject"
	"ursula/core/objstore"
)

// unlisted is a shared store as the mirror sees it. The mirror deletes objects that the state has
// forgotten, which is right only on a member's own disk: a root or a named backup in a shared store
// may still need them.
type unlisted struct{ objstore.Store }

// List implements objstore.Store.
func (unlisted) List(context.Context, string) iter.Seq2[objstore.Object, error] {
	return func(func(objstore.Object, error) bool) {}
}

// Delete implements objstore.Store. It does nothing, because a leader that does not use the store
// forgets objects without regard to its manifest. The next leader that does collects them as
// orphans.
func (unlisted) Delete(context.Context, string) error { return nil }

// pushTarget is a shared store as other members see it when they push copies to this one.
type pushTarget struct{ objstore.Store }

// Put implements objstore.Store. An object that exists is not written again. A cold object is
// verified first: a migration
// takes any object of the right size for a good copy.
func (p pushTarget) Put(ctx context.Context, key string, parts ...[]byte) error {
	if _, err := p.Stat(ctx, key); err == nil {
		return nil
	}
	if id, ok := coldobject.ParseAnyKey(key); ok {
		if err := coldobject.Verify(ctx, id, bytes.Join(parts, nil)); err != nil {
			return err
		}
	}
	return p.Store.Put(ctx, key, parts...)
}

// Delete implements objstore.Store. It does nothing, for the same reason as unlisted.Delete.
func (pushTarget) Delete(context.Context, string) error { return nil }

// readOnly is a member's store as edges see it. They may read only cold objects: other objects
// contain metadata entries, among them the admin secret.
type readOnly struct{ objstore.Store }

var (
	errReadOnly = fmt.Errorf("%w: edges must not change objects", objstore.ErrKey)
	errPrivate  = fmt.Errorf("%w: edges read cold objects only", objstore.ErrKey)
)

// Get implements objstore.Store.
func (r readOnly) Get(ctx context.Context, key string, dst []byte, offset int64) (int, error) {
	if !isColdObject(key) {
		return 0, errPrivate
	}
	return r.Store.Get(ctx, key, dst, offset)
}

// Stat implements objstore.Store.
func (r readOnly) Stat(ctx context.Context, key string) (objstore.Object, error) {
	if !isColdObject(key) {
		return objstore.Object{}, errPrivate
	}
	return r.Store.Stat(ctx, key)
}

// Put implements objstore.Store.
func (readOnly) Put(context.Context, string, ...[]byte) error { return errReadOnly }

// Delete implements objstore.Store.
func (readOnly) Delete(context.Context, string) error { return errReadOnly }

// noObjects is an empty store that accepts no writes.
type noObjects struct{ readOnly }

// Get implements objstore.Store.
func (noObjects) Get(context.Context, string, []byte, int64) (int, error) {
	return 0, objstore.ErrNotFound
}

// Stat implements objstore.Store.
func (noObjects) Stat(context.Context, string) (objstore.Object, error) {
	return objstore.Object{}, objstore.ErrNotFound
}

// List implements objstore.Store.
func (noObjects) List(context.Context, string) iter.Seq2[objstore.Object, error] {
	return func(func(objstore.Object, error) bool) {}
}

var errUnclaimed = fmt.Errorf("%w: it was not reached yet to check whose it is", objstore.ErrUnavailable)

// claimedStore blocks access to a store until it is known to be this node's: another cluster may
// have different objects under the same keys. Calls wait for the first call of resolve, and then
// fail with objstore.ErrUnavailable until ownership is confirmed.
type claimedStore struct {
	inner    objstore.Store
	own      atomic.Bool
	resolved chan struct{} // closed by the first call of resolve
	once     sync.Once
}

func newClaimedStore(of objstore.Store) *claimedStore {
	return &claimedStore{inner: of, resolved: make(chan struct{})}
}

// resolve records whether the store is known to be this node's. It may be called at any time.
func (c *claimedStore) resolve(own bool) {
	c.own.Store(own)
	c.once.Do(func() { close(c.resolved) })
}

// check returns nil once the store is known to be this node's.
func (c *claimedStore) check(ctx context.Context) error {
	if c.own.Load() {
		return nil
	}
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-c.resolved:
	}
	if !c.own.Load() {
		return errUnclaimed
	}
	return nil
}

// Put implements objstore.Store.
func (c *claimedStore) Put(ctx context.Context, key string, parts ...[]byte) error {
	if err := c.check(ctx); err != nil {
		return err
	}
	return c.inner.Put(ctx, key, parts...)
}

// Get implements objstore.Store.
func (c *claimedStore) Get(ctx context.Context, key string, dst []byte, offset int64) (int, error) {
	if err := c.check(ctx); err != nil {
		return 0, err
	}
	return c.inner.Get(ctx, key, dst, offset)
}

// Stat implements objstore.Store.
func (c *claimedStore) Stat(ctx context.Context, key string) (objstore.Object, error) {
	if err := c.check(ctx); err != nil {
		return objstore.Object{}, err
	}
	return c.inner.Stat(ctx, key)
}

// Delete implements objstore.Store.
func (c *claimedStore) Delete(ctx context.Context, key string) error {
	if err := c.check(ctx); err != nil {
		return err
	}
	return c.inner.Delete(ctx, key)
}

// List implements objstore.Store.
func (c *claimedStore) List(ctx context.Context, prefix string) iter.Seq2[objstore.Object, error] {
	return func(yield func(objstore.Object, error) bool) {
		if err := c.check(ctx); err != nil {
			yield(objstore.Object{}, err)
			return
		}
		c.inner.List(ctx, prefix)(yield)
	}
}

// Forget implements objstore.Copies.
func (c *claimedStore) Forget(key string) { objstore.Forget(c.inner, key) }

// ReadAhead implements objstore.Copies. It does not wait for resolve.
func (c *claimedStore) ReadAhead(paged bool) objstore.ReadAhead {
	if !c.own.Load() {
		return nil
	}
	return objstore.NewReadAhead(c.inner, paged)
}

// storeTimeout is how long a read waits for the store alone. It is longer than the block cache
// waits for its disk.
const storeTimeout = 2 * ask.HedgeDelay

// fallback reads objects through other servers when this one's store fails or is slow. The fault
// may be this server's alone, such as its credentials or its network. An object that the store
// does not have is not looked for elsewhere.
type fallback struct {
	objstore.Store

	peers  objstore.Store // reads the same objects through other servers
	usable func() bool    // reports whether peers is worth asking now; it does not block
	own    ask.Preferred
}

// Get implements objstore.Store.
func (f *fallback) Get(ctx context.Context, key string, dst []byte, offset int64) (int, error) {
	if objstore.IsCachedOnly(ctx) { // a miss is no failure of the store
		return f.Store.Get(ctx, key, dst, offset)
	}
	return readWithFallback(ctx, f, dst, func(ctx context.Context, from objstore.Store, dst []byte) (int, error) {
		return from.Get(ctx, key, dst, offset)
	})
}

// Stat implements objstore.Store.
func (f *fallback) Stat(ctx context.Context, key string) (objstore.Object, error) {
	return readWithFallback(ctx, f, nil, func(ctx context.Context, from objstore.Store, _ []byte) (objstore.Object, error) {
		return from.Stat(ctx, key)
	})
}

// Forget implements objstore.Copies.
func (f *fallback) Forget(key string) { objstore.Forget(f.Store, key) }

// ReadAhead implements objstore.Copies.
func (f *fallback) ReadAhead(paged bool) objstore.ReadAhead {
	return objstore.NewReadAhead(f.Store, paged)
}

// readWithFallback returns the answer of the store or of the peers, whichever comes first, or else
// the store's error.
func readWithFallback[T any](ctx context.Context, f *fallback, dst []byte, read func(context.Context, objstore.Store, []byte) (T, error)) (T, error) {
	if objstore.IsDirect(ctx) { // the peers would answer from their caches
		return read(ctx, f.Store, dst)
	}
	var own, theirs T
	var other error
	err := context.Canceled // stays if ctx ends before the store is asked
	fromPeers := f.own.Fill(ctx, storeTimeout+ask.TimeFor(len(dst)), dst, func(ctx context.Context, dst []byte) bool {
		own, err = read(ctx, f.Store, dst)
		return answered(err) || errors.Is(err, objstore.ErrNotFound)
	}, func(ctx context.Context, dst []byte) bool {
		if !f.usable() {
			return false
		}
		theirs, other = read(ctx, f.peers, dst)
		return answered(other)
	})
	if fromPeers {
		return theirs, other
	}
	return own, err
}

func answered(err error) bool { return err == nil || err == io.EOF }
