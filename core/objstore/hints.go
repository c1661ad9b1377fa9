package objstore

import "context"

// Copies is a Store that may serve reads from a cache. A cached copy can be damaged while the object is intact.
type Copies interface {
	Store
	// Forget evicts an object from the cache.
	Forget(key string)
	// Ahead prefetches a range that will be read soon. It does not block.
	Ahead(ctx context.Context, key string, offset, length int64)
	// Peek loads up to length bytes from the start of an object, for a reader that needs them to compute the range for
	// Ahead. It does not block, and calls use on another goroutine, or never.
	Peek(ctx context.Context, key string, length int, use func(head []byte))
}

// Forget calls Copies.Forget if the store has a cache.
func Forget(s Store, key string) {
	if copies, ok := s.(Copies); ok {
		copies.Forget(key)
	}
}

// Ahead calls Copies.Ahead if the store has a cache.
func Ahead(ctx context.Context, s Store, key string, offset, length int64) {
	if copies, ok := s.(Copies); ok {
		copies.Ahead(ctx, key, offset, length)
	}
}

// Peek calls Copies.Peek if the store has a cache.
func Peek(ctx context.Context, s Store, key string, length int, use func(head []byte)) {
	if copies, ok := s.(Copies); ok {
		copies.Peek(ctx, key, length, use)
	}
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

// ReadOnce returns a context for reads that bypass caches, for bytes that will not be read again soon.
func ReadOnce(ctx context.Context) context.Context { return context.WithValue(ctx, readOnce{}, true) }

// IsReadOnce reports whether a context comes from ReadOnce.
func IsReadOnce(ctx context.Context) bool { return ctx.Value(readOnce{}) != nil }

type reread struct{}

// Reread returns a context for reads that follow a damaged response. Every cache on their way, a peer's too, evicts the
// object and is bypassed.
func Reread(ctx context.Context) context.Context {
	return context.WithValue(ReadOnce(ctx), reread{}, true)
}

// IsReread reports whether a context comes from Reread.
func IsReread(ctx context.Context) bool { return ctx.Value(reread{}) != nil }

type cachedOnly struct{}

// CachedOnly returns a context for reads that must not wait for the store behind a cache. The cache
// fails them with ErrNotCached instead. A store without a cache answers as usual.
func CachedOnly(ctx context.Context) context.Context {
	return context.WithValue(ctx, cachedOnly{}, true)
}

// IsCachedOnly reports whether a context comes from CachedOnly.
func IsCachedOnly(ctx context.Context) bool { return ctx.Value(cachedOnly{}) != nil }

type listAll struct{}

// ListAll returns a context for listings that check which objects exist. They include objects that can be read
// but not deleted, which a store that is being moved otherwise leaves out.
func ListAll(ctx context.Context) context.Context { return context.WithValue(ctx, listAll{}, true) }

// IsListAll reports whether a context comes from ListAll.
func IsListAll(ctx context.Context) bool { return ctx.Value(listAll{}) != nil }
