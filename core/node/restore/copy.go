package restore

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
	"ursula/core/stream"
)

// copiesAtOnce bounds the objects in memory.
const copiesAtOnce = 4

// successor is the identity of a store that begins with the streams of another one.
func successor(id manifest.Identity) manifest.Identity {
	id.Parent, id.Store, id.Epoch = id.Store, rand.Text(), 1
	return id
}

// unclaimed refuses an object store with anything of another cluster: the new one would overwrite or
// delete it. It accepts one that only an earlier restore has written to, and returns the identity that this left.
func unclaimed(ctx context.Context, b objstore.Conditional) (manifest.Identity, error) {
	id, err := manifest.ReadIdentity(ctx, b)
	anonymous := errors.Is(err, objstore.ErrNotFound)
	if err != nil && !anonymous {
		return id, err
	}
	used := !anonymous && (id.Incarnation == 0 || id.Epoch > 1)
	for object, err := range b.List(ctx, "") {
		if err != nil {
			return id, err
		}
		_, root := manifest.ParseRootKey(object.Key)
		_, cold := coldobject.ParseAnyKey(object.Key)
		if used || root || anonymous && cold || manifest.IsBackupKey(object.Key) {
			return id, fmt.Errorf("%w: it has %s: choose a new prefix or an empty directory with --to", manifest.ErrForeign, object.Key)
		}
	}
	return id, nil
}

// onlyCopied reports whether a store has nothing but what a restore copied there. An interrupted
// recovery leaves an emptied store like that.
func onlyCopied(ctx context.Context, b objstore.Conditional) bool {
	_, err := unclaimed(ctx, b)
	return err == nil
}

// claimTarget gives the store of Options.To the identity of the new cluster, before any object is copied there.
func (p *Plan) claimTarget(ctx context.Context) error {
	to := p.options.To
	left, err := unclaimed(ctx, to)
	switch {
	case err != nil:
		return err
	case left.Store != "":
		return manifest.Succeed(ctx, to, left, p.Store)
	}
	return manifest.Claim(ctx, to, p.Store)
}

// dataOf lists the keys of the objects that the streams of some groups have bytes in.
func dataOf(groups []*stream.Machine) (keys []string) {
	for g, m := range groups {
		for _, object := range m.Objects() {
			keys = append(keys, coldobject.Of(uint32(g), object).Key())
		}
	}
	slices.Sort(keys)
	return slices.Compact(keys) // groups that were split share some
}

// copyObjects copies objects, and returns how many bytes that were. keep says that an object
// of the same size that is there already is the same one.
func copyObjects(ctx context.Context, from, to objstore.Store, keys []string, keep bool) (int64, error) {
	var copied atomic.Int64
	all, ctx := errgroup.WithContext(ctx)
	all.SetLimit(copiesAtOnce)
	for _, key := range keys {
		all.Go(func() error {
			n, err := copyObject(ctx, from, to, key, keep)
			if err != nil {
				return fmt.Errorf("copy %s: %w", key, err)
			}
			copied.Add(n)
			return nil
		})
	}
	err := all.Wait()
	return copied.Load(), err
}

// copyObject copies a whole object, and checks it.
func copyObject(ctx context.Context, from, to objstore.Store, key string, keep bool) (int64, error) {
	object, err := from.Stat(ctx, key)
	if err != nil {
		return 0, err
	}
	if there, err := to.Stat(ctx, key); keep && err == nil && there.Size == object.Size {
		return 0, nil
	}
	content, err := readObject(ctx, from, key)
	if err != nil {
		return 0, err
	}
	return object.Size, to.Put(ctx, key, content)
}
