package main

import (
	"context"
	"fmt"
	"sync/atomic"

	"ursula/cmd/ursula/coldstore"
	"ursula/cmd/ursula/config"
	"ursula/core/objstore"
	"ursula/core/objstore/blockcache"
	"ursula/core/objstore/observed"
	"ursula/core/store"
	"ursula/core/store/configured"
	"ursula/core/store/namespace"
	"ursula/core/stream"
	"ursula/edge/archive"
	"ursula/edge/lambda"
	"ursula/infra/otel/tracing"
)

// cacheBytes is the size of the block cache. Later reads of a stream find its location there, and
// the data that was read ahead.
const cacheBytes = 12 << 20

// openArchive opens the store. It reads the store's identity in the background, or with the first
// request if that fails.
func openArchive(ctx context.Context, c config.Config, traces *tracing.Function) (*lazyArchive, error) {
	var s objstore.Conditional
	s, err := coldstore.OpenForReading(ctx, c.Cold.Store)
	if err != nil {
		return nil, err
	}
	if traces != nil {
		s = observed.NewConditional(s, observed.Options{Tracer: traces.Tracer()})
	}
	cache, err := blockcache.Open(s, blockcache.Options{Memory: cacheBytes})
	if err != nil {
		return nil, err
	}
	a := &lazyArchive{options: archive.Options{Roots: s, Objects: cache}, turn: make(chan struct{}, 1)}
	if c.Stale == config.StaleServe {
		a.options.StaleReads = archive.Serve
	}
	go func() { _, _ = a.reader(ctx) }()
	return a, nil
}

// lazyArchive is an archive that can be opened later.
type lazyArchive struct {
	options archive.Options

	turn chan struct{} // holds a value while the archive is opened
	open atomic.Pointer[archive.Reader]
}

var (
	_ store.Reader        = (*lazyArchive)(nil)
	_ configured.Settings = (*lazyArchive)(nil)
)

func (a *lazyArchive) reader(ctx context.Context) (r *archive.Reader, err error) {
	select {
	case a.turn <- struct{}{}:
		defer func() { <-a.turn }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if r = a.open.Load(); r != nil {
		return r, nil
	}
	if r, err = archive.Open(ctx, a.options); err != nil {
		return nil, fmt.Errorf("%w: %w", store.ErrUnavailable, err)
	}
	a.open.Store(r)
	return r, nil
}

// Head implements store.Reader.
func (a *lazyArchive) Head(ctx context.Context, name stream.Name) (stream.Info, error) {
	r, err := a.reader(ctx)
	if err != nil {
		return stream.Info{}, err
	}
	return r.Head(ctx, name)
}

// Read implements store.Reader.
func (a *lazyArchive) Read(ctx context.Context, name stream.Name, request store.ReadRequest) (*store.Page, error) {
	r, err := a.reader(ctx)
	if err != nil {
		return nil, err
	}
	return r.Read(ctx, name, request)
}

// Cached implements configured.Settings.
func (*lazyArchive) Cached(string) (namespace.Settings, bool) { return namespace.Settings{}, false }

// Find implements configured.Settings. Where the archive cannot tell, another server has to answer.
func (a *lazyArchive) Find(ctx context.Context, name stream.Name) (s namespace.Settings, err error) {
	ctx, cancel := lambda.ArchiveContext(ctx)
	defer cancel()
	r, err := a.reader(ctx)
	if err == nil {
		s, err = r.Settings(ctx, name.Bucket())
	}
	if err != nil {
		err = fmt.Errorf("%w: %v", store.ErrElsewhere, err)
	}
	return s, err
}
