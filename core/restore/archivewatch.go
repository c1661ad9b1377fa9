package restore

import (
	"context"
	"errors"
	"sync/atomic"

	"ursula/core/objstore"
)

// archiveWatch is a store that notices when a read finds an object archived. A listing does not
// show every such object: those in the archive tiers of S3 Intelligent-Tiering keep their class.
type archiveWatch struct {
	objstore.Conditional
	found atomic.Bool
}

func (w *archiveWatch) Get(ctx context.Context, key string, dst []byte, offset int64) (int, error) {
	n, err := w.Conditional.Get(ctx, key, dst, offset)
	w.observe(err)
	return n, err
}

func (w *archiveWatch) Stat(ctx context.Context, key string) (objstore.Object, error) {
	object, err := w.Conditional.Stat(ctx, key)
	w.observe(err)
	return object, err
}

func (w *archiveWatch) Read(ctx context.Context, key string, limit int64) ([]byte, objstore.Version, error) {
	content, version, err := w.Conditional.Read(ctx, key, limit)
	w.observe(err)
	return content, version, err
}

func (w *archiveWatch) observe(err error) {
	if errors.Is(err, objstore.ErrArchived) {
		w.found.Store(true)
	}
}
