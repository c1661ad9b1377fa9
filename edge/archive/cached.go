package archive

import (
	"context"

	"ursula/core/objstore"
	"ursula/core/store/page"
	"ursula/core/stream"
)

type cachedManifest struct{}

// CachedManifest returns a context for a caller that can ask a node instead. A Reader then fails
// with objstore.ErrNotCached rather than wait for the heartbeat, a root or a table. It still waits
// for the bytes of streams, which a node would have to fetch too.
func CachedManifest(ctx context.Context) context.Context {
	return context.WithValue(ctx, cachedManifest{}, true)
}

// forManifest returns the context in which to read the manifest.
func forManifest(ctx context.Context) context.Context {
	if ctx.Value(cachedManifest{}) != nil {
		return objstore.CachedOnly(ctx)
	}
	return ctx
}

// IsOrigin reports whether a result of store.CatchUp.Origin stands for a Reader.
func IsOrigin(of any) bool {
	_, ok := of.(origin)
	return ok
}

// Load brings into the cache the parts of the manifest that reads of a stream need, including those
// of its fold and its ancestors. It fetches none of their bytes. Errors are left to those reads.
func (r *Reader) Load(ctx context.Context, name stream.Name) {
	f, info, err := r.find(ctx, name, nil)
	if err != nil {
		return
	}
	if info.Fold.HasContent() {
		_, _ = r.lookUp(ctx, name.Fold(), nil)
	}
	if info.Fork != nil {
		s := &source{reader: r, info: info, began: f.root, known: map[stream.Name]found{name: f}}
		_ = s.checkStored(ctx, page.Range{Name: name, ID: info.ID, From: info.First, To: info.Tail})
	}
}
