package buckets

import (
	"context"
	"errors"

	"ursula/core/store/namespace"
	"ursula/core/stream"
)

// Find returns the settings of a stream's bucket, for requests that must not miss them. Unlike Of, it asks for them if the
// node has just started, or has not heard of the bucket yet. A missing bucket has no settings.
func (p *Policy) Find(ctx context.Context, name stream.Name) (namespace.Settings, error) {
	known, builtIn := p.known.Load().buckets, name.Bucket() == stream.DefaultBucket
	if b, ok := known[name.Bucket()]; ok || builtIn && known != nil || p.o.Groups.Level() < stream.ApplicationsLevel {
		return b.Settings, nil
	}
	if g := p.o.Groups.At(p.o.Groups.CurrentGroup(name)); builtIn && g.Remote == nil && !markedConfigured(g) {
		return namespace.Settings{}, nil
	}
	b, err := p.o.Service().Get(ctx, name.Bucket())
	if errors.Is(err, stream.ErrNoBucket) {
		err = nil
	}
	return b.Settings, err
}

// Reading returns the namespace.Reading of all buckets by name, or nil if the settings have not been read yet.
func (p *Policy) Reading() map[string]uint8 {
	known := p.known.Load().buckets
	if known == nil {
		return nil
	}
	all := map[string]uint8{stream.DefaultBucket: 0}
	for name, b := range known {
		all[name] = uint8(b.Settings.Reading())
	}
	return all
}
