package moving

import (
	"context"
	"fmt"
	"iter"
	"sync"

	"ursula/core/objstore"
)

// Preserve returns a view of a former store in which Delete only hides an object, until the
// process ends. A move through this view leaves the store as it is, so an operator who chose the
// new store by mistake can go back. Only the probes of a move are really deleted.
//
// The view remembers one key for each deletion during the move.
func Preserve(b objstore.Store) objstore.Store { return &preserved{of: b} }

type preserved struct {
	of     objstore.Store
	hidden sync.Map // keys
}

var _ objstore.Copies = (*preserved)(nil)

// visible returns ErrNotFound for a hidden key.
func (p *preserved) visible(ctx context.Context, key string) error {
	if _, hidden := p.hidden.Load(key); hidden && ctx.Err() == nil {
		return fmt.Errorf("%s: %w", key, objstore.ErrNotFound)
	}
	return ctx.Err()
}

// Put implements objstore.Store.
func (p *preserved) Put(ctx context.Context, key string, parts ...[]byte) error {
	err := p.of.Put(ctx, key, parts...)
	if err == nil {
		p.hidden.Delete(key)
	}
	return err
}

// Get implements objstore.Store.
func (p *preserved) Get(ctx context.Context, key string, dst []byte, offset int64) (int, error) {
	if err := p.visible(ctx, key); err != nil {
		return 0, err
	}
	return p.of.Get(ctx, key, dst, offset)
}

// Stat implements objstore.Store.
func (p *preserved) Stat(ctx context.Context, key string) (objstore.Object, error) {
	if err := p.visible(ctx, key); err != nil {
		return objstore.Object{}, err
	}
	return p.of.Stat(ctx, key)
}

// Delete implements objstore.Store.
func (p *preserved) Delete(ctx context.Context, key string) error {
	if isProbe(key) {
		return p.of.Delete(ctx, key)
	}
	if err := objstore.CheckKey(key); err != nil {
		return err
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	p.hidden.Store(key, nil)
	return nil
}

// List implements objstore.Store.
func (p *preserved) List(ctx context.Context, prefix string) iter.Seq2[objstore.Object, error] {
	return func(yield func(objstore.Object, error) bool) {
		for object, err := range p.of.List(ctx, prefix) {
			if _, hidden := p.hidden.Load(object.Key); (err != nil || !hidden) && !yield(object, err) {
				return
			}
		}
	}
}

// Forget implements objstore.Copies.
func (p *preserved) Forget(key string) { forget(p.of, key) }

// Ahead implements objstore.Copies. A former store is not read ahead.
func (p *preserved) Ahead(context.Context, string, int64, int64) {}
