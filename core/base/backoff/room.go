package backoff

import "context"

type noRoomKey struct{}

// WithoutWaitForRoom returns a context in which calls do not retry the refusal of a full bucket. It
// is for a job of many calls, of which one has already waited in vain.
func WithoutWaitForRoom(ctx context.Context) context.Context {
	return context.WithValue(ctx, noRoomKey{}, true)
}

// WaitsForRoom reports whether calls in ctx may retry the refusal of a full bucket.
func WaitsForRoom(ctx context.Context) bool { return ctx.Value(noRoomKey{}) == nil }
