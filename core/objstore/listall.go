package objstore

import "context"

type listAll struct{}

// ListAll returns a context for listings that check which objects exist. They include objects that can be read
// but not deleted, which a store that is being moved otherwise leaves out.
func ListAll(ctx context.Context) context.Context { return context.WithValue(ctx, listAll{}, true) }

// IsListAll reports whether a context comes from ListAll.
func IsListAll(ctx context.Context) bool { return ctx.Value(listAll{}) != nil }
