package observed

import (
	"context"
	"time"

	"ursula/core/objstore"
)

// Conditional observes a bucket that several writers share. Create and Replace are counted
// as Put, Read as Get.
type Conditional struct {
	*Store
	of objstore.Conditional
}

var _ objstore.Conditional = (*Conditional)(nil)

// NewConditional returns a Conditional that observes b.
func NewConditional(b objstore.Conditional, o Options) *Conditional {
	return &Conditional{New(b, o), b}
}

// Create implements objstore.Conditional.
func (b *Conditional) Create(ctx context.Context, key string, parts ...[]byte) (objstore.Version, error) {
	c := b.begin(ctx, Put, key)
	v, err := b.of.Create(ctx, key, parts...)
	c.end(size(parts), err)
	return v, err
}

// Replace implements objstore.Conditional.
func (b *Conditional) Replace(ctx context.Context, key string, old objstore.Version, parts ...[]byte) (objstore.Version, error) {
	c := b.begin(ctx, Put, key)
	v, err := b.of.Replace(ctx, key, old, parts...)
	c.end(size(parts), err)
	return v, err
}

// Read implements objstore.Conditional.
func (b *Conditional) Read(ctx context.Context, key string, limit int64) ([]byte, objstore.Version, error) {
	content, v, _, err := b.ReadAged(ctx, key, limit)
	return content, v, err
}

// ReadAged implements objstore.Conditional.
func (b *Conditional) ReadAged(ctx context.Context, key string, limit int64) ([]byte, objstore.Version, time.Duration, error) {
	c := b.begin(ctx, Get, key)
	content, v, age, err := b.of.ReadAged(ctx, key, limit)
	c.end(len(content), err)
	return content, v, age, err
}
