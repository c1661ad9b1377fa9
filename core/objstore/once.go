package objstore

import "context"

// once marks contexts.
type once struct{}

// ReadOnce returns a context for reads of bytes that nobody will read again soon. A cache in front
// of a store keeps no copies of them.
func ReadOnce(ctx context.Context) context.Context { return context.WithValue(ctx, once{}, true) }

// IsReadOnce reports whether a context comes from ReadOnce.
func IsReadOnce(ctx context.Context) bool { return ctx.Value(once{}) != nil }
