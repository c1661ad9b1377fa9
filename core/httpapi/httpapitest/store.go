// Package httpapitest provides a Store for tests of the protocol: one core/stream Machine behind a
// lock, with a feed.Hub that wakes live readers. It keeps everything in memory, replicates nothing,
// and can be told to fail.
package httpapitest

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"ursula/core/feed"
	"ursula/core/store"
	"ursula/core/stream"
)

// Store is an in-memory stream store for tests. It implements store.Writer, store.Reader and
// httpapi.Tails. Its methods may be called concurrently, but its fields must not be changed while
// it is in use.
type Store struct {
	Hub  *feed.Hub
	Feed *feed.Feed // serves requests that follow many streams
	Now  func() time.Time
	// Before, when set, is called before each operation ("create", "append", "change", "delete",
	// "head", "read", "fetch") without the lock. If it returns an error, the operation fails with
	// that error.
	Before func(op string, name stream.Name) error
	// Piece is the maximum size in bytes of one store.Piece. The default is store.PieceBytes.
	Piece uint64
	// Cold makes every page fetch its first piece, as a page of bytes in the object store does.
	Cold bool

	sources atomic.Int64

	mu      sync.Mutex
	machine *stream.Machine
	refs    int
}

var (
	_ store.Writer = (*Store)(nil)
	_ store.Reader = (*Store)(nil)
	_ store.Seeker = (*Store)(nil)
)

// New returns an empty store. It has its own feed.Hub, through which it wakes live readers.
func New() *Store {
	return &Store{Hub: feed.NewHub(feed.Options{}), Feed: feed.New(feed.Options{}), Now: time.Now, machine: stream.NewMachine(0)}
}

// Watch implements httpapi.Tails. It registers a live reader of the stream with s.Hub.
func (s *Store) Watch(name stream.Name) (*feed.Watch, error) { return s.Hub.Watch(name) }

// Create creates a stream. It runs all steps of a fork's creation at once, under the lock.
func (s *Store) Create(ctx context.Context, c *stream.Command) (stream.Result, error) {
	if err := s.before("create", c.Name); err != nil {
		return stream.Result{}, err
	}
	result, err := s.create(c)
	if errors.Is(err, stream.ErrNoBucket) && s.Buckets().Open(ctx, c.Name) == nil {
		return s.create(c)
	}
	return result, err
}

func (s *Store) create(c *stream.Command) (stream.Result, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if c.Fork != nil {
		if err := s.resolve(c); err != nil {
			return stream.Result{}, err
		}
	}
	result := s.apply(c)
	if result.Err != nil || result.Pending == nil {
		return result, result.Err
	}
	return s.drive(c.Name, result.Pending)
}

// Append appends to a stream, closes it, or both.
func (s *Store) Append(_ context.Context, c *stream.Command) (stream.Result, error) {
	return s.change("append", c)
}

// Change applies any command for which Store has no specific method, such as a trim. If the trimmed
// stream numbers its records, the command must say how many records precede the trim position
// (c.Before). Change fills that in, as a real node does.
func (s *Store) Change(ctx context.Context, c *stream.Command) (stream.Result, error) {
	if info, err := s.Head(ctx, c.Name); c.Op == stream.OpTrim && err == nil && info.Counted {
		before, err := s.Seek(ctx, &info, stream.Seek{Number: c.Position, ByPosition: true})
		if err != nil {
			return stream.Result{}, err
		}
		c.Before = &before
	}
	return s.change("change", c)
}

func (s *Store) change(op string, c *stream.Command) (stream.Result, error) {
	if err := s.before(op, c.Name); err != nil {
		return stream.Result{}, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	result := s.apply(c)
	return result, result.Err
}

// Delete deletes a stream. For a fork it also releases the reference to the source.
func (s *Store) Delete(_ context.Context, name stream.Name) error {
	if err := s.before("delete", name); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.apply(&stream.Command{Op: stream.OpDelete, Name: name}).Err
}

// Head describes a stream.
func (s *Store) Head(_ context.Context, name stream.Name) (stream.Info, error) {
	if err := s.before("head", name); err != nil {
		return stream.Info{}, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	info, err := s.machine.Stat(name, s.now())
	if err == nil {
		info.Touched = s.machine.Touched(name)
	}
	return info, err
}

func (s *Store) before(op string, name stream.Name) error {
	if s.Before == nil {
		return nil
	}
	return s.Before(op, name)
}

func (s *Store) now() int64 { return s.Now().UnixMilli() }

// apply runs a command on the state machine, and publishes the resulting changes to live readers.
// If the command removed forks, apply also releases the references that those forks held to their
// sources. The caller may reuse c afterwards.
func (s *Store) apply(c *stream.Command) stream.Result {
	c.Now = s.now()
	result, changes := s.machine.Apply(c, nil)
	s.Hub.Publish(changes)
	s.Feed.Publish(changes)
	for id, f := range s.machine.Releases() {
		s.machine.Apply(&stream.Command{Op: stream.OpSettle, Outbox: id}, nil)
		s.apply(&stream.Command{Op: stream.OpRelease, Name: f.Source, ID: f.SourceID, Ref: f.Ref})
	}
	return result
}
