package dirstore

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"time"

	"ursula/core/objstore"
	"ursula/core/storage/vfs"
)

var _ objstore.Conditional = (*Store)(nil)

// Create implements objstore.Conditional. The directory belongs to one process, so a lock
// is all that conditional writers need.
func (b *Store) Create(ctx context.Context, key string, parts ...[]byte) (objstore.Version, error) {
	return b.writeIf(ctx, key, parts, func() error {
		_, err := b.Stat(ctx, key)
		switch {
		case errors.Is(err, objstore.ErrNotFound):
			return nil
		case err != nil:
			return err
		}
		return fmt.Errorf("create %s: %w", key, objstore.ErrConflict)
	})
}

// Replace implements objstore.Conditional.
func (b *Store) Replace(ctx context.Context, key string, old objstore.Version, parts ...[]byte) (objstore.Version, error) {
	return b.writeIf(ctx, key, parts, func() error {
		object, err := b.Stat(ctx, key)
		if err == nil {
			var now objstore.Version
			if _, now, err = b.Read(ctx, key, object.Size); err == nil && now == old {
				return nil
			}
		}
		if err != nil && !errors.Is(err, objstore.ErrNotFound) {
			return err
		}
		return fmt.Errorf("replace %s: %w", key, objstore.ErrConflict)
	})
}

func (b *Store) writeIf(ctx context.Context, key string, parts [][]byte, allowed func() error) (objstore.Version, error) {
	if err := check(ctx, key); err != nil {
		return "", err
	}
	b.conditional.Lock()
	defer b.conditional.Unlock()
	if err := allowed(); err != nil {
		return "", err
	}
	return versionOf(parts...), b.Put(ctx, key, parts...)
}

// Read implements objstore.Conditional. It opens the file anew: a file that is kept open may
// have been replaced.
func (b *Store) Read(ctx context.Context, key string, limit int64) ([]byte, objstore.Version, error) {
	if err := check(ctx, key); err != nil {
		return nil, "", err
	}
	content, err := vfs.ReadFile(b.fs, b.path(key), limit)
	if errors.Is(err, vfs.ErrTooLarge) {
		err = errors.Join(objstore.ErrTooLarge, err)
	}
	if err != nil {
		return nil, "", failed("read", key, err)
	}
	return content, versionOf(content), nil
}

// ReadAged implements objstore.Conditional.
func (b *Store) ReadAged(ctx context.Context, key string, limit int64) ([]byte, objstore.Version, time.Duration, error) {
	if err := check(ctx, key); err != nil {
		return nil, "", 0, err
	}
	age, err := b.fs.Age(b.path(key)) // first: what is read then is at least as new
	if err != nil {
		return nil, "", 0, failed("read", key, err)
	}
	content, version, err := b.Read(ctx, key, limit)
	return content, version, age, err
}

func versionOf(parts ...[]byte) objstore.Version {
	sum := sha256.New()
	for _, p := range parts {
		sum.Write(p)
	}
	return objstore.Version(hex.EncodeToString(sum.Sum(nil)[:16]))
}
