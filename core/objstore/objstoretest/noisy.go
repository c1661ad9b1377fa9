package objstoretest

import (
	"context"
	"sync"
	"time"

	"ursula/core/objstore"
)

// Noisy is a store whose responses are damaged in transit. It flips a different bit in each of the
// first Flips responses for every key.
type Noisy struct {
	objstore.Conditional
	Flips int

	mu      sync.Mutex
	flipped map[string]int
}

func (s *Noisy) flip(key string, response []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.flipped == nil {
		s.flipped = make(map[string]int)
	}
	if n := s.flipped[key]; n < s.Flips && len(response) > 0 {
		response[(len(response)/4+n)%len(response)] ^= 1
		s.flipped[key]++
	}
}

// Get implements objstore.Store.
func (s *Noisy) Get(ctx context.Context, key string, dst []byte, offset int64) (int, error) {
	n, err := s.Conditional.Get(ctx, key, dst, offset)
	s.flip(key, dst[:n])
	return n, err
}

// Read implements objstore.Versioned.
func (s *Noisy) Read(ctx context.Context, key string, limit int64) ([]byte, objstore.Version, error) {
	data, version, _, err := s.ReadAged(ctx, key, limit)
	return data, version, err
}

// ReadAged implements objstore.Versioned.
func (s *Noisy) ReadAged(ctx context.Context, key string, limit int64) ([]byte, objstore.Version, time.Duration, error) {
	data, version, age, err := s.Conditional.ReadAged(ctx, key, limit)
	s.flip(key, data)
	return data, version, age, err
}
