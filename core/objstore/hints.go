package objstore

import (
	"context"
	"sync"
)

// Copies is a Store that may serve reads from a cache. A cached copy can be damaged while the
// object is intact.
type Copies interface {
	Store
	// Forget evicts an object from the cache, which may have its last good copy. So call it only
	// for an object that has been deleted on purpose, or whose good copy is in the store.
	Forget(key string)
	// ReadAhead returns the read-ahead for a new reader, or nil if there is no cache. A paged
	// reader stops before the end of its data, and may be followed by another that continues there.
	ReadAhead(paged bool) ReadAhead
}

// ReadAhead loads what one reader is going to read into a cache. No method blocks.
type ReadAhead interface {
	// Want replaces the list of parts that the reader is going to read, in order, and takes
	// ownership of it. The cache loads as many as its limits allow. The reader calls Want again as
	// it advances, or else counts as stalled.
	Want(ctx context.Context, parts []Part)
	// Attach returns the context for the reader's own reads.
	Attach(ctx context.Context) context.Context
	// Close cancels the requests that no other reader needs, and releases the memory.
	Close()
}

// Part is a range of an object.
type Part struct {
	Key            string
	Offset, Length int64 // a negative Offset means that many bytes at the end of the object
	// If Locate is set, the range begins with the object's header, of Header bytes, from which
	// Locate computes the range that will be read. The rest is a guess, and gets no request of its
	// own. Locate must not block or use the store, and may be called on any goroutine.
	Header int64
	Locate func(header []byte) (offset, length int64)
}

// Forget calls Copies.Forget if the store has a cache.
func Forget(s Store, key string) {
	if copies, ok := s.(Copies); ok {
		copies.Forget(key)
	}
}

// NewReadAhead calls Copies.ReadAhead if the store has a cache, and otherwise returns nil.
func NewReadAhead(s Store, paged bool) ReadAhead {
	if copies, ok := s.(Copies); ok {
		return copies.ReadAhead(paged)
	}
	return nil
}

// Source reads one object of a store.
type Source struct {
	Store Store
	Key   string
}

// ReadAt calls the store's Get.
func (s Source) ReadAt(ctx context.Context, dst []byte, offset int64) (int, error) {
	return s.Store.Get(ctx, s.Key, dst, offset)
}

type readOnce struct{}

// ReadOnce returns a context for reads that bypass caches, for bytes that will not be read again
// soon.
func ReadOnce(ctx context.Context) context.Context { return context.WithValue(ctx, readOnce{}, true) }

// IsReadOnce reports whether a context comes from ReadOnce.
func IsReadOnce(ctx context.Context) bool { return ctx.Value(readOnce{}) != nil }

type direct struct{}

// Direct returns a context for checks of what the store holds. It is like ReadOnce, but also
// bypasses cached sizes, the caches of other servers, and open files, which stay readable after
// their removal. It evicts nothing.
func Direct(ctx context.Context) context.Context {
	return context.WithValue(ReadOnce(ctx), direct{}, true)
}

// IsDirect reports whether a context comes from Direct.
func IsDirect(ctx context.Context) bool { return ctx.Value(direct{}) != nil }

type reread struct{}

// Reread returns a context for reads that follow a damaged response. Every cache on their way, a
// peer's too, is bypassed; see WithEviction. A member first replaces its own copy, if that is
// damaged.
func Reread(ctx context.Context) context.Context {
	return context.WithValue(ReadOnce(ctx), reread{}, true)
}

// IsReread reports whether a context comes from Reread.
func IsReread(ctx context.Context) bool { return ctx.Value(reread{}) != nil }

type suspectsKey struct{}

// suspects are the cached copies that the rereads of one context have bypassed.
type suspects struct {
	mu     sync.Mutex
	forget []func()
}

// WithEviction returns a context for rereads, and a function that evicts the copies which they have
// bypassed in this process. Call it once a reread has passed verification. Until then, the damage
// may be in the store, and a cache may have the last good copy of other parts of the object.
func WithEviction(ctx context.Context) (_ context.Context, evict func()) {
	if IsReadOnce(ctx) { // the damaged response came from no cache
		return ctx, func() {}
	}
	s := new(suspects)
	return context.WithValue(ctx, suspectsKey{}, s), func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		for _, forget := range s.forget {
			forget()
		}
	}
}

// Suspect is called by a cache that a reread bypasses, with the function that evicts its copy.
func Suspect(ctx context.Context, forget func()) {
	if s, ok := ctx.Value(suspectsKey{}).(*suspects); ok {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.forget = append(s.forget, forget)
	}
}

type cachedOnly struct{}

// CachedOnly returns a context for reads that must not wait for the store behind a cache. The cache
// fails them with ErrNotCached instead. A store without a cache answers as usual.
func CachedOnly(ctx context.Context) context.Context {
	return context.WithValue(ctx, cachedOnly{}, true)
}

// IsCachedOnly reports whether a context comes from CachedOnly.
func IsCachedOnly(ctx context.Context) bool { return ctx.Value(cachedOnly{}) != nil }

type listAll struct{}

// ListAll returns a context for listings that check which objects exist. They include objects that
// can be read but not deleted, which a store that is being moved otherwise leaves out.
func ListAll(ctx context.Context) context.Context { return context.WithValue(ctx, listAll{}, true) }

// IsListAll reports whether a context comes from ListAll.
func IsListAll(ctx context.Context) bool { return ctx.Value(listAll{}) != nil }

type unreported struct{}

// Unreported returns a context for reads whose caller decides itself whether the loss of an object
// is recorded. The store's observers do not pass it on to the auditor.
func Unreported(ctx context.Context) context.Context {
	return context.WithValue(ctx, unreported{}, true)
}

// IsUnreported reports whether a context comes from Unreported.
func IsUnreported(ctx context.Context) bool { return ctx.Value(unreported{}) != nil }
