package objstoretest

import (
	"context"
	"iter"
	"slices"
	"sync"
	"time"

	"ursula/core/base/backoff"
	"ursula/core/objstore"
)

// The model of S3 that Distant follows.
const (
	FirstByte      = 30 * time.Millisecond
	BytesPerSecond = 80_000_000 // throughput of each request
)

// Distant is a store whose reads take as long as those of S3, for tests in virtual time. It records
// them. Writes are not delayed.
type Distant struct {
	objstore.Conditional

	mu       sync.Mutex
	requests []Request
}

// Request is a read of a Distant store that has ended or was canceled.
type Request struct {
	Key           string
	Offset, Bytes int64
	Began, Ended  time.Time
}

// Requests is a list of reads, in the order in which they ended.
type Requests []Request

// Bytes returns the size of all responses.
func (all Requests) Bytes() (n int64) {
	for _, r := range all {
		n += r.Bytes
	}
	return n
}

// Waves returns the length of the longest chain of requests that do not overlap.
func (all Requests) Waves() (n int) {
	var at time.Time
	for _, r := range all {
		if !r.Began.Before(at) {
			n, at = n+1, r.Ended
		}
	}
	return n
}

// Take returns the reads since the last call whose keys satisfy keep, or all if keep is nil.
func (s *Distant) Take(keep func(key string) bool) Requests {
	s.mu.Lock()
	defer s.mu.Unlock()
	taken := s.requests
	s.requests = nil
	return slices.DeleteFunc(taken, func(r Request) bool { return keep != nil && !keep(r.Key) })
}

// deliver waits for as long as a response takes.
func (s *Distant) deliver(ctx context.Context, key string, offset int64, bytes int) error {
	r := Request{Key: key, Offset: offset, Bytes: int64(bytes), Began: time.Now()}
	err := backoff.Sleep(ctx, FirstByte+time.Duration(bytes)*time.Second/BytesPerSecond)
	s.mu.Lock()
	defer s.mu.Unlock()
	r.Ended = time.Now()
	s.requests = append(s.requests, r)
	return err
}

// Get implements objstore.Store.
func (s *Distant) Get(ctx context.Context, key string, dst []byte, offset int64) (int, error) {
	n, err := s.Conditional.Get(ctx, key, dst, offset)
	if canceled := s.deliver(ctx, key, offset, n); canceled != nil {
		return 0, canceled
	}
	return n, err
}

// Stat implements objstore.Store.
func (s *Distant) Stat(ctx context.Context, key string) (objstore.Object, error) {
	if err := s.deliver(ctx, key, 0, 0); err != nil {
		return objstore.Object{}, err
	}
	return s.Conditional.Stat(ctx, key)
}

// List implements objstore.Store. A listing counts as one request.
func (s *Distant) List(ctx context.Context, prefix string) iter.Seq2[objstore.Object, error] {
	return func(yield func(objstore.Object, error) bool) {
		if err := s.deliver(ctx, prefix, 0, 0); err != nil {
			yield(objstore.Object{}, err)
			return
		}
		s.Conditional.List(ctx, prefix)(yield)
	}
}

// Read implements objstore.Versioned.
func (s *Distant) Read(ctx context.Context, key string, limit int64) ([]byte, objstore.Version, error) {
	data, version, _, err := s.ReadAged(ctx, key, limit)
	return data, version, err
}

// ReadAged implements objstore.Versioned.
func (s *Distant) ReadAged(ctx context.Context, key string, limit int64) ([]byte, objstore.Version, time.Duration, error) {
	data, version, age, err := s.Conditional.ReadAged(ctx, key, limit)
	if canceled := s.deliver(ctx, key, 0, len(data)); canceled != nil {
		return nil, "", 0, canceled
	}
	return data, version, age, err
}
