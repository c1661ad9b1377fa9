package heal

import (
	"bytes"
	"context"

	"ursula/core/objstore"
)

// Get implements objstore.Store.
func (s *Store) Get(ctx context.Context, key string, dst []byte, offset int64) (int, error) {
	if objstore.IsReread(ctx) {
		if _, err := s.Heal(ctx, key); err != nil {
			return 0, err
		}
	}
	return served{s}.Get(ctx, key, dst, offset)
}

// Stat implements objstore.Store.
func (s *Store) Stat(ctx context.Context, key string) (objstore.Object, error) {
	if objstore.IsReread(ctx) {
		if _, err := s.Heal(ctx, key); err != nil {
			return objstore.Object{}, err
		}
		if content := s.heldCopy(key); content != nil {
			return objstore.Object{Key: key, Size: int64(len(content))}, nil
		}
	}
	return s.Store.Stat(ctx, key)
}

// Put implements objstore.Store. It ends the memory of a failed attempt to heal the object.
func (s *Store) Put(ctx context.Context, key string, parts ...[]byte) error {
	defer s.release(key)
	return s.Store.Put(ctx, key, parts...)
}

// Delete implements objstore.Store. It waits for a replacement that is being written, which would
// bring the object back.
func (s *Store) Delete(ctx context.Context, key string) error {
	return s.change(ctx, key, func() error { return s.Store.Delete(ctx, key) })
}

// Served returns the store for a server that answers each request with one Stat and many calls of
// Get. Only Stat heals.
func (s *Store) Served() objstore.Store { return served{s} }

type served struct{ *Store }

// Get implements objstore.Store.
func (s served) Get(ctx context.Context, key string, dst []byte, offset int64) (int, error) {
	if objstore.IsReread(ctx) {
		if content := s.heldCopy(key); content != nil {
			return bytes.NewReader(content).ReadAt(dst, offset)
		}
	}
	return s.options.Local.Get(ctx, key, dst, offset)
}

func (s *Store) heldCopy(key string) []byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.held.key != key {
		return nil
	}
	return s.held.content
}
