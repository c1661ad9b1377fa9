package moving

import (
	"context"
	"errors"
	"fmt"
	"io"

	"ursula/core/objstore"
)

// errStays says that one object cannot move. The others go on.
var errStays = errors.New("object stays in the former store")

// move brings one object to the present store and removes it from the former one, or counts
// it among those that are left there. The error is one that other objects would meet as well.
func (b *Store) move(ctx context.Context, c Catalog, object objstore.Object, pinned bool, left *int64) error {
	err := b.copy(ctx, c, object)
	switch {
	case errors.Is(err, errStays):
		b.options.Logger.Error("a cold object cannot move to the new store", "key", object.Key, "error", err)
		*left++
		return nil
	case err != nil || pinned:
		return err
	case b.options.Needed != nil && b.options.Needed():
		*left++
		return nil
	}
	return b.options.Former.Delete(ctx, object.Key)
}

// copy returns nil if the present store has the object, or nobody wants it any more.
func (b *Store) copy(ctx context.Context, c Catalog, object objstore.Object) error {
	there, err := b.arrived(ctx, object)
	if there || err != nil {
		return err
	}
	content, err := b.load(ctx, c, object)
	if errors.Is(err, objstore.ErrNotFound) {
		return nil // deleted since it was listed
	}
	if err != nil {
		return err
	}
	if err := b.options.Present.Put(ctx, object.Key, content); err != nil {
		return err
	}
	if there, err = b.arrived(ctx, object); !there || err != nil {
		return errors.Join(err, fmt.Errorf("put %s: %w: it is not there afterwards", object.Key, objstore.ErrUnavailable))
	}
	b.count.moved.Add(1)
	return b.takeBack(ctx, object.Key)
}

// arrived says that the present store has the object, by its size: keys are never used
// twice. With another size it is another object, which must not be replaced.
func (b *Store) arrived(ctx context.Context, object objstore.Object) (bool, error) {
	forget(b.options.Present, object.Key) // what a cache remembers is no proof
	there, err := b.options.Present.Stat(ctx, object.Key)
	switch {
	case errors.Is(err, objstore.ErrNotFound):
		return false, nil
	case err == nil && there.Size != object.Size:
		return false, fmt.Errorf("%w: the new one has another object of that name, with %d bytes and not %d",
			errStays, there.Size, object.Size)
	}
	return err == nil, err
}

// load reads an object of the former store. The error wraps errStays if it is only about
// this object, and is the store's otherwise.
func (b *Store) load(ctx context.Context, c Catalog, object objstore.Object) ([]byte, error) {
	if object.Size > b.options.MaxObject {
		return nil, fmt.Errorf("%w: %w: %d bytes", errStays, objstore.ErrTooLarge, object.Size)
	}
	content := make([]byte, object.Size)
	n, err := b.options.Former.Get(ctx, object.Key, content, 0)
	switch {
	case errors.Is(err, objstore.ErrNotFound), errors.Is(err, objstore.ErrUnavailable), ctx.Err() != nil:
		return nil, err
	case n < len(content) && err == io.EOF:
		err = io.ErrUnexpectedEOF
	case n == len(content):
		err = c.Verify(object.Key, content)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errStays, err)
	}
	return content, nil
}

// takeBack removes an object that was deleted while it was copied. Where other nodes use the
// former store it may also be gone because one of them moved it.
func (b *Store) takeBack(ctx context.Context, key string) error {
	if b.options.Needed != nil {
		return nil
	}
	_, err := b.options.Former.Stat(ctx, key)
	if errors.Is(err, objstore.ErrNotFound) {
		return b.options.Present.Delete(ctx, key)
	}
	return nil
}
