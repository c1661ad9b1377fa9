package moving

import (
	"context"
	"errors"
	"slices"
	"time"

	"ursula/core/base/backoff"
	"ursula/core/objstore"
)

// longestPause is between two rounds through the former store of which the first left
// something there.
const longestPause = 5 * time.Minute

// Catalog is what the state says about objects. Each group has a prefix that begins the
// keys of its objects and no others. The methods must not wait for disk or network.
type Catalog interface {
	// Prefixes returns the prefix of each group.
	Prefixes() []string
	// Named returns the keys under a prefix that a read may need.
	Named(prefix string) []string
	// Verify returns an error unless content is what was once put under key.
	Verify(key string, content []byte) error
}

// Run moves objects until nothing is left to move, and returns true then; the former store
// may be forgotten. It returns false when ctx is done. It may be called once.
func (b *Store) Run(ctx context.Context, c Catalog) bool {
	wait(ctx, b.options.Settle)
	pause := backoff.Backoff{Schedule: backoff.Schedule{Longest: longestPause}}
	for ctx.Err() == nil {
		left, err := b.round(ctx, c)
		if errors.Is(err, errSame) {
			b.same.Store(true)
			b.over.Store(true)
			return true
		}
		if err == nil && left == 0 {
			b.over.Store(true)
			b.options.Logger.Info("all cold objects are in the new store", "moved", b.count.moved.Load())
			return true
		}
		if err != nil && ctx.Err() == nil && pause.Failures == 0 {
			b.options.Logger.Warn("cannot move cold objects to the new store; they are read where they are, trying again with pauses", "error", err)
		}
		wait(ctx, pause.Next())
	}
	return false
}

func wait(ctx context.Context, pause time.Duration) {
	timer := time.NewTimer(pause)
	defer timer.Stop()
	select {
	case <-ctx.Done():
	case <-timer.C:
	}
}

// round goes once through the former store, and returns how many objects stay there that
// should not.
func (b *Store) round(ctx context.Context, c Catalog) (left int64, err error) {
	if err := b.tellApart(ctx); err != nil {
		return 0, err
	}
	pinned, err := b.pinned(ctx)
	if err != nil {
		return 0, err
	}
	objects, records, err := b.survey(ctx)
	if err != nil {
		return 0, err
	}
	if b.count.left.Swap(int64(len(objects))) == 0 && len(objects) > 0 {
		b.options.Logger.Info("cold objects move to the new store", "objects", len(objects))
	}
	for i, object := range objects {
		if err := b.move(ctx, c, object, pinned, &left); err != nil {
			return 0, err
		}
		b.count.left.Store(left + int64(len(objects)-i-1))
	}
	if left > 0 {
		return left, nil
	}
	if left, err = b.lacking(ctx, c); left > 0 || err != nil {
		return left, err
	}
	if pinned {
		return 0, b.copyBackups(ctx)
	}
	return 0, b.remove(ctx, records)
}

// survey lists what is in the former store: objects in the order in which they move, and the
// keys of its records.
func (b *Store) survey(ctx context.Context) (objects []objstore.Object, records []string, err error) {
	var later []objstore.Object
	for object, err := range b.options.listFormer(ctx, "") {
		switch {
		case err != nil:
			return nil, nil, err
		case b.options.Records(object.Key), isProbe(object.Key):
			records = append(records, object.Key)
		case !b.options.Moves(object.Key):
		case b.options.First(object.Key):
			objects = append(objects, object)
		default:
			later = append(later, object)
		}
	}
	return append(objects, later...), records, nil
}

// lacking counts the groups of which the state names objects that the present store has not.
// The former store may be a disk that is not mounted: that it is empty proves nothing.
func (b *Store) lacking(ctx context.Context, c Catalog) (n int64, err error) {
	for _, prefix := range c.Prefixes() {
		missing, err := b.missing(ctx, c, prefix)
		if err != nil {
			return 0, err
		}
		if len(missing) > 0 {
			n++
			b.options.Logger.Warn("the new store lacks cold objects that the old one does not have either",
				"objects", len(missing), "one", missing[0])
		}
	}
	return n, nil
}

func (b *Store) missing(ctx context.Context, c Catalog, prefix string) ([]string, error) {
	named, here := c.Named(prefix), make(map[string]bool)
	if len(named) == 0 {
		return nil, nil
	}
	for object, err := range b.options.Present.List(ctx, prefix) {
		if err != nil {
			return nil, err
		}
		here[object.Key] = true
	}
	if named = slices.DeleteFunc(named, func(key string) bool { return here[key] }); len(named) == 0 {
		return nil, nil
	}
	still := c.Named(prefix) // without what was deleted meanwhile
	return slices.DeleteFunc(named, func(key string) bool { return !slices.Contains(still, key) }), nil
}

func (b *Store) remove(ctx context.Context, records []string) error {
	for _, key := range records {
		if err := b.options.Former.Delete(ctx, key); err != nil {
			return err
		}
	}
	return nil
}
