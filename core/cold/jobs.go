package cold

import (
	"context"
	"sync"

	"ursula/core/base/invariants"
)

// mutex is a lock that is granted in the order of the requests, so no job starves. Any goroutine
// may unlock it.
type mutex chan struct{}

func newMutex() mutex { return make(mutex, 1) }

func (m mutex) lock()      { m <- struct{}{} }
func (m mutex) unlock()    { <-m }
func (m mutex) held() bool { return len(m) > 0 }

func (m mutex) tryLock() bool {
	select {
	case m <- struct{}{}:
		return true
	default:
		return false
	}
}

// await is like lock, but gives up when ctx is done.
func (m mutex) await(ctx context.Context) error {
	select {
	case m <- struct{}{}:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// jobRunner runs all jobs of a Flusher, concurrently with each other and with Flusher.Run.
//
// One lock protects all state of the Flusher. Run and each job hold it, except while they wait for
// something slow. So all code that uses that state may assume the lock, and the state changes
// behind its back only in a call of unlocked.
type jobRunner struct {
	mu      mutex
	running sync.WaitGroup
	kick    func()
}

func newJobRunner(kick func()) *jobRunner { return &jobRunner{mu: newMutex(), kick: kick} }

// start runs a job on a new goroutine, with the lock, and then wakes Run. Other jobs may get the
// lock first, so what the caller has checked may no longer hold when the job begins.
func (j *jobRunner) start(job func()) {
	j.running.Go(func() {
		j.locked(job)
		j.kick()
	})
}

// locked runs f with the lock, which the caller must not hold.
func (j *jobRunner) locked(f func()) {
	j.mu.lock()
	defer j.mu.unlock()
	f()
}

// unlocked runs f without the lock, which the caller must hold.
func (j *jobRunner) unlocked(f func()) {
	j.mu.unlock()
	defer j.mu.lock()
	f()
}

// call is like unlocked, for a function that can fail.
func (j *jobRunner) call(f func() error) (err error) {
	j.unlocked(func() { err = f() })
	return err
}

// jobSlots limits how many jobs of some kinds run at a time. Nothing waits for a slot: the end of a
// job wakes Flusher.Run, which then chooses the next one.
type jobSlots struct {
	jobs *jobRunner
	free int
}

func (j *jobRunner) slots(n int) *jobSlots { return &jobSlots{jobs: j, free: n} }

func (s *jobSlots) full() bool { return s.free == 0 }

// start is jobRunner.start for a job that takes a slot until it returns. One must be free.
func (s *jobSlots) start(job func()) {
	invariants.Check(!s.full(), "a job starts only in a free slot")
	s.free--
	s.jobs.start(func() {
		job()
		s.free++
	})
}
