package follow

import (
	"context"
	"sync"
	"time"

	"ursula/core/base/quota"
)

const (
	// slowAfter is the lag at which a list counts as slow.
	slowAfter = 500 * time.Millisecond

	// slowFor is how long it stays so afterwards. A list that recovered between two slow writes
	// would fetch and drop the same pages again and again.
	slowFor = 10 * time.Second
)

// shares hands out a list's room in the limits that all lists share. A slow list keeps its pages
// for long, so its reads need room in Server.slow too, and are given up if there is none.
type shares struct {
	ofSlow *quota.Counter // Server.slow

	// Only the list's goroutine uses these.
	lag       time.Duration // grows during writes and shrinks between them
	lastWrite time.Time

	mu        sync.Mutex
	overdue   int // waits in progress that have made the list slow
	slowUntil time.Time
	held      map[*share]struct{}
}

// share is the room of one read.
type share struct {
	limit  *quota.Counter
	ctx    context.Context // the read's context; canceled if the read must drop its page
	giveUp context.CancelFunc
	slow   bool // the read counts in Server.slow; guarded by shares.mu
}

// take returns room for a read in limit, or nil if there is none.
func (s *shares) take(ctx context.Context, limit *quota.Counter) *share {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !limit.Take(1, 0) {
		return nil
	}
	slow := s.overdue > 0 || time.Now().Before(s.slowUntil)
	if slow && !s.ofSlow.Take(1, 0) {
		limit.Release(1)
		return nil
	}
	sh := &share{limit: limit, slow: slow}
	sh.ctx, sh.giveUp = context.WithCancel(ctx)
	if s.held == nil {
		s.held = make(map[*share]struct{})
	}
	s.held[sh] = struct{}{}
	return sh
}

// release returns the room of a read. sh may be nil.
func (s *shares) release(sh *share) {
	if sh == nil {
		return
	}
	sh.giveUp()
	s.mu.Lock()
	defer s.mu.Unlock()
	if delete(s.held, sh); len(s.held) == 0 {
		s.held = nil // an idle list does not keep the map of its early reads
	}
	if sh.limit.Release(1); sh.slow {
		s.ofSlow.Release(1)
	}
}

// watch makes the list slow unless done is called within d.
func (s *shares) watch(d time.Duration) (done func()) {
	timer := time.AfterFunc(d, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.overdue++
		for sh := range s.held {
			if sh.slow = sh.slow || s.ofSlow.Take(1, 0); !sh.slow {
				sh.giveUp()
			}
		}
	})
	return func() {
		if !timer.Stop() {
			s.mu.Lock()
			defer s.mu.Unlock()
			s.overdue--
			s.slowUntil = time.Now().Add(slowFor)
		}
	}
}

// timed returns write with its time counted as lag. Adding it up also notices a client that takes
// each write soon, but fewer of them than the list has ready. busy reports whether the list has
// reads, so that a change that is passed on directly costs no timer.
func (s *shares) timed(write func([]byte) error, busy func() bool) func([]byte) error {
	return func(p []byte) error {
		if !busy() {
			return write(p)
		}
		began := time.Now()
		s.lag = max(0, s.lag-began.Sub(s.lastWrite))
		defer s.watch(slowAfter - s.lag)()
		err := write(p)
		s.lastWrite = time.Now()
		s.lag = min(s.lag+s.lastWrite.Sub(began), slowAfter)
		return err
	}
}
