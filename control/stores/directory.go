package stores

import (
	"context"
	"errors"
	"fmt"
	"time"

	"ursula/core/base/ask"
	"ursula/core/objstore"
)

// directoryTimeout is how long a read waits for a store in a directory.
const directoryTimeout = 10 * time.Second

// directory is a store on a disk whose reads end with their context, or after directoryTimeout,
// even if the disk hangs.
type directory struct {
	objstore.Conditional
	disk *ask.Disk
}

// Get implements objstore.Store.
func (d directory) Get(ctx context.Context, key string, dst []byte, offset int64) (int, error) {
	n, err := d.disk.ReadAt(ctx, dst, offset, func(dst []byte, offset int64) (int, error) { return d.Conditional.Get(ctx, key, dst, offset) })
	return n, unavailableIfHung(key, err)
}

// Stat implements objstore.Store.
func (d directory) Stat(ctx context.Context, key string) (objstore.Object, error) {
	var object objstore.Object
	var failure error
	if err := d.disk.Do(ctx, func() { object, failure = d.Conditional.Stat(ctx, key) }); err != nil {
		return objstore.Object{}, unavailableIfHung(key, err)
	}
	return object, failure
}

func unavailableIfHung(key string, err error) error {
	if errors.Is(err, ask.ErrHung) {
		return fmt.Errorf("read %s: %w", key, objstore.Unavailable(err))
	}
	return err
}
