package buckets

import (
	"context"
	"errors"

	"ursula/core/store/namespace"
	"ursula/core/stream"
)

// Cached is like Of, but reports false if the result may be incomplete, because the node has just
// started or has not learned of the bucket yet.
func (p *Policy) Cached(bucket string) (namespace.Settings, bool) {
	b, known := p.known.get(bucket)
	return b.Settings, known
}

// Find returns the settings of a stream's bucket, for requests that must not miss them. It asks for
// them if they are not Cached. A missing bucket has no settings.
func (p *Policy) Find(ctx context.Context, name stream.Name) (namespace.Settings, error) {
	if settings, ok := p.Cached(name.Bucket()); ok {
		return settings, nil
	}
	if g := p.o.Groups.At(p.o.Groups.CurrentGroup(name)); name.Bucket() == stream.DefaultBucket && g.Remote == nil && !markedConfigured(g) {
		return namespace.Settings{}, nil
	}
	b, err := p.o.Service().Get(ctx, name.Bucket())
	if errors.Is(err, stream.ErrNoBucket) {
		err = nil
	}
	return b.Settings, err
}

// Reading returns the namespace.Reading of all buckets by name, or nil if the settings have not
// been read yet.
func (p *Policy) Reading() map[string]uint8 {
	if !p.known.loaded.Load() {
		return nil
	}
	all := map[string]uint8{stream.DefaultBucket: 0}
	for b := range p.known.all() {
		all[b.Name] = uint8(b.Settings.Reading())
	}
	return all
}
