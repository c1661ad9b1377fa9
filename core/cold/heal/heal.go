// Package heal finds damage in the cold objects on a node's own disk, and replaces damaged copies
// from other members.
//
// A Store heals an object when a read has met damage in it. A ChecksumScan reads all objects in
// turn, so that damage is found while good copies still exist. The mirror of package peerstore
// retries the copies that stay damaged.
//
// Invariants: only an object that has passed all its checksums is written, and only over an
// existing copy; at most one object is fetched at a time; a request that heals a copy never makes a
// peer heal its own, so no two members wait for each other.
package heal

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"sync"
	"time"

	"ursula/core/base/stats"
	"ursula/core/cold/coldobject"
	"ursula/core/objstore"
	"ursula/core/objstore/peerstore"
)

const (
	// retryAfter is how long a failed attempt answers for further reads of its object.
	retryAfter = 10 * time.Second
	// attemptTimeout limits an attempt, including its wait for earlier ones.
	attemptTimeout = 5 * time.Minute
	// maxAttempts limits the attempts that wait, run or are remembered. Further reads that meet
	// damage fail as unavailable.
	maxAttempts = 1024
)

// Options configure a Store. All are required, but a standalone node has no Remote and no Peers.
type Options struct {
	Local     objstore.Store
	Remote    peerstore.RemoteReader
	Peers     func(key string) []string // the other members that are to have an object
	MaxObject int64                     // bytes
	// Report receives the outcome of each check that has one, except damage that only reads with
	// objstore.Unreported have met. It must not block.
	Report func(key string, found Finding)
	Log    *slog.Logger
}

// Finding is the state of a local copy after a check.
type Finding int

// The states of a local copy.
const (
	Intact  Finding = iota // the copy was intact, has been replaced, or has been deleted
	Damaged                // the copy is damaged and was not replaced, but a good one may exist
	Lost                   // the copy is damaged, and all others together do not make a good one
)

// Store is a node's local store. A read with a context of objstore.Reread first checks the object,
// and heals it if it is damaged. Its methods may be called concurrently.
type Store struct {
	objstore.Store
	options    Options
	downloader *peerstore.Downloader
	count      Stats
	fetching   chan struct{} // semaphore held while copies are in memory

	life    context.Context // context of attempts, which outlast the reads that began them
	stop    context.CancelFunc
	running sync.WaitGroup

	mu       sync.Mutex
	attempts map[string]*attempt      // by key
	changing map[string]chan struct{} // keys that are being replaced or deleted; closed afterwards
	held     heldCopy
}

// attempt is one check of an object, with its repair.
type attempt struct {
	done chan struct{} // closed when outcome and ended are set
	outcome
	ended time.Time

	// Store.mu guards these.
	report   bool // a caller without objstore.Unreported has joined
	withheld bool // damage was found, and not reported
}

// outcome says how an attempt ended.
type outcome struct {
	found Finding
	// err is nil if reads can be answered: from a good copy, or from the best that the members have
	// together.
	err  error
	held bool // reads use a copy that was put into Store.held, not the local one
}

// heldCopy is the latest copy that is better than the local one and was not stored: the disk
// refused it, or it still has damage.
type heldCopy struct {
	key     string
	content []byte
}

// Stats are the cumulative counters of a Store.
type Stats struct {
	Healed stats.Counter // copies that were replaced
}

// New returns a Store. Close it before its local store.
func New(o Options) *Store {
	if o.Peers == nil {
		o.Peers = func(string) []string { return nil }
	}
	s := &Store{
		Store: o.Local, options: o, fetching: make(chan struct{}, 1),
		attempts: make(map[string]*attempt), changing: make(map[string]chan struct{}),
	}
	s.downloader = peerstore.NewDownloader(o.Remote, o.Peers, o.MaxObject, verifyContent, combine)
	s.life, s.stop = context.WithCancel(context.Background())
	return s
}

// Close cancels the attempts and waits for them. Later reads heal nothing.
func (s *Store) Close() {
	s.mu.Lock()
	s.stop()
	s.mu.Unlock()
	s.running.Wait()
}

// Stats returns the current counters.
func (s *Store) Stats() Stats { return stats.Snapshot(&s.count) }

// Heal checks the local copy of a cold object, and replaces it if it is damaged or unreadable. The
// work goes on if ctx ends. An error with Intact means that nothing is known; with Damaged, it says
// why the copy was not replaced.
func (s *Store) Heal(ctx context.Context, key string) (Finding, error) {
	id, ok := coldobject.ParseAnyKey(key)
	if !ok {
		return Intact, nil
	}
	a, err := s.join(id, key, !objstore.IsUnreported(ctx))
	if err != nil {
		return Intact, err
	}
	select {
	case <-ctx.Done():
		return Intact, ctx.Err()
	case <-a.done:
		return a.found, a.err
	}
}

// Replace implements peerstore.MirrorOptions.Replace. It is Heal, but fails unless the disk is
// known to have no bad copy afterwards.
func (s *Store) Replace(ctx context.Context, key string) (nowhere bool, err error) {
	found, err := s.Heal(ctx, key)
	if err == nil && (found != Intact || s.heldCopy(key) != nil) {
		err = fmt.Errorf("the copy of %s stays bad", key)
	}
	return found == Lost, err
}

// join returns the attempt that answers for an object, and begins one if there is none.
func (s *Store) join(id coldobject.ID, key string, report bool) (*attempt, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.attempts, func(key string, a *attempt) bool {
		return !a.ended.IsZero() && (time.Since(a.ended) >= retryAfter || a.held && s.held.key != key)
	})
	if a := s.attempts[key]; a != nil && !(a.withheld && report) {
		a.report = a.report || report
		return a, nil
	}
	if s.life.Err() != nil || len(s.attempts) >= maxAttempts {
		return nil, fmt.Errorf("heal %s: %w: the node is stopping, or heals too many objects", key, objstore.ErrUnavailable)
	}
	a := &attempt{done: make(chan struct{}), report: report}
	s.attempts[key] = a
	s.running.Go(func() { s.run(a, id, key) })
	return a, nil
}

func (s *Store) run(a *attempt, id coldobject.ID, key string) {
	ctx, cancel := context.WithTimeout(s.life, attemptTimeout)
	defer cancel()
	r := repair{Store: s, id: id, key: key}
	result := r.run(ctx)
	s.mu.Lock()
	a.withheld = result.found != Intact && !a.report
	s.mu.Unlock()
	if !a.withheld && (result.found != Intact || result.err == nil) {
		s.options.Report(key, result.found)
	}
	s.mu.Lock()
	a.outcome, a.ended = result, time.Now()
	if result.found == Intact && !result.held {
		delete(s.attempts, key)
	}
	s.mu.Unlock()
	close(a.done)
	if result.found == Intact && result.err == nil {
		r.tellPeers(ctx)
	}
}

// hold keeps a copy in memory for as long as its attempt is remembered, or until the next one
// replaces it.
func (s *Store) hold(key string, content []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.held = heldCopy{key, content}
	first := &content[0]
	time.AfterFunc(2*retryAfter, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if len(s.held.content) > 0 && &s.held.content[0] == first {
			s.held = heldCopy{}
		}
	})
}

// release drops what is remembered of an object whose local copy has changed.
func (s *Store) release(key string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.held.key == key {
		s.held = heldCopy{}
	}
	if a := s.attempts[key]; a != nil && !a.ended.IsZero() {
		delete(s.attempts, key)
	}
}

// change calls do while no other change of the object runs.
func (s *Store) change(ctx context.Context, key string, do func() error) error {
	mine := make(chan struct{})
	for {
		s.mu.Lock()
		other := s.changing[key]
		if other == nil {
			s.changing[key] = mine
		}
		s.mu.Unlock()
		if other == nil {
			break
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-other:
		}
	}
	err := do()
	s.release(key)
	s.mu.Lock()
	delete(s.changing, key)
	s.mu.Unlock()
	close(mine)
	return err
}
