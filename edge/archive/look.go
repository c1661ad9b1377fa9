package archive

import (
	"context"
	"errors"
	"sync"

	"ursula/core/cold/manifest"
	"ursula/core/stream"
	"ursula/core/stream/slot"
)

// found is what the bucket says of a stream.
type found struct {
	confirmed
	entry stream.Entry
}

// look looks a stream up in the root of its group. If the group has given the stream's slot away since the heartbeat that is
// known, there is a newer one: a group writes no root without a slot before the heartbeat names the group that has it.
func (r *Reader) look(ctx context.Context, name stream.Name) (f found, err error) {
	of := slot.Of(name.Affinity(), uint32(r.store.Groups))
	h, err := r.presentWithRoot(ctx, of)
	for again := true; err == nil; again = false {
		if f.confirmed, err = r.confirm(ctx, h, of); err != nil {
			return f, err
		}
		var encoded []byte
		encoded, f.root, err = r.entries.Lookup(ctx, f.group, of, string(name))
		switch {
		case err == nil:
			f.entry, err = stream.DecodeEntry(encoded)
			return f, err
		case errors.Is(err, manifest.ErrNoEntry):
			return f, stream.ErrNotFound
		case !errors.Is(err, manifest.ErrMoved):
			return f, err
		case !again:
			return f, errNotYet
		}
		h, err = r.heartbeats.after(ctx, h)
	}
	return f, err
}

// presentWithRoot returns the heartbeat, and reads the root that is probably needed at the same time.
func (r *Reader) presentWithRoot(ctx context.Context, of uint32) (*heartbeat, error) {
	group := of % uint32(r.store.Groups) // if it was never split
	if known := r.heartbeats.newest.Load(); known != nil {
		if owner, ok := known.Owner(&r.store, of); ok {
			group = owner
		}
	}
	var root sync.WaitGroup
	root.Go(func() { _, _ = r.entries.Root(ctx, group, nil) }) // an error comes again later
	defer root.Wait()
	return r.heartbeats.present(ctx)
}
