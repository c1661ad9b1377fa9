package moving

import (
	"context"
	"errors"

	"ursula/core/objstore"
)

// copyBackups copies what completes the named backups in the present store. The former one
// keeps everything, too.
func (b *Store) copyBackups(ctx context.Context) error {
	for _, prefix := range b.options.Along {
		for object, err := range b.options.listFormer(ctx, prefix) {
			if err == nil {
				err = b.bring(ctx, object)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// bring copies a record, unless the present store has a newer one, or takes it back if it was
// deleted meanwhile.
func (b *Store) bring(ctx context.Context, object objstore.Object) error {
	if _, err := b.options.Present.Stat(ctx, object.Key); !errors.Is(err, objstore.ErrNotFound) {
		return err
	}
	content := make([]byte, object.Size)
	_, err := b.options.Former.Get(ctx, object.Key, content, 0)
	if err == nil {
		err = b.options.Present.Put(ctx, object.Key, content)
	}
	if err == nil {
		_, err = b.options.Former.Stat(ctx, object.Key)
	}
	if errors.Is(err, objstore.ErrNotFound) {
		return b.options.Present.Delete(ctx, object.Key)
	}
	return err
}
