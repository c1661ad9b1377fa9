package store

import "context"

type onCold struct{}

// OnCold returns a context whose reads call notify before they turn to cold bytes, cached or not.
// notify may be called repeatedly and concurrently. It can refuse the read by canceling the
// context.
func OnCold(ctx context.Context, notify func()) context.Context {
	return context.WithValue(ctx, onCold{}, notify)
}

// BeginCold is for implementations of Reader and Source, which call it before they may wait for
// the object store. After an error they must not.
func BeginCold(ctx context.Context) error {
	notify, ok := ctx.Value(onCold{}).(func())
	if !ok {
		return nil
	}
	notify()
	return ctx.Err()
}
