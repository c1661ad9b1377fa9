package backup

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
)

const (
	// requestWait is how long one request waits for the check of a deletion. With checkTimeout, it
	// is shorter than the admin client's timeout.
	requestWait = 3 * time.Second
	// checkLife is how long a check goes on, and keeps its result, after the last request for it.
	checkLife = 10 * time.Minute
	// maxChecks limits the deletions that a node checks at a time.
	maxChecks = 4
)

// ErrVerifying says that a backup is not deleted yet, because the node is still reading the objects
// that replace it. Repeat the request at the same node within ten minutes.
var ErrVerifying = errors.New("the backup can go only after the objects that replace it are verified")

// backgroundChecks runs the checks of deletions, which may outlast many requests.
type backgroundChecks struct {
	mu      sync.Mutex
	of      map[manifest.BackupID]*backgroundCheck
	running sync.WaitGroup
}

// backgroundCheck is the check for one backup.
type backgroundCheck struct {
	check  *replacementCheck
	expiry *time.Timer
	last   *checkRun // nil if the next request starts another
}

// checkRun is one call of replacementCheck.run. found and err are valid once done is closed.
type checkRun struct {
	cancel context.CancelFunc
	done   chan struct{}
	found  findings
	err    error
}

func (r *checkRun) ended() bool {
	select {
	case <-r.done:
		return true
	default:
		return false
	}
}

// verifyReplacements returns the findings for the deletion of a backup. It starts a check if
// necessary, and returns ErrVerifying if that outlasts requestWait. After another error, the next
// call continues the check.
func (m *Manager) verifyReplacements(ctx context.Context, id manifest.BackupID) (findings, error) {
	check, run, err := m.checks.join(ctx, m, id)
	if err != nil {
		return findings{}, err
	}
	select {
	case <-run.done:
	case <-ctx.Done():
		return findings{}, ctx.Err()
	case <-time.After(requestWait):
		return findings{}, fmt.Errorf("%w: %d objects have passed so far", ErrVerifying, check.read.Load())
	}
	if run.err != nil {
		m.checks.repeat(id, run)
		return findings{}, run.err
	}
	all, err := m.finished(ctx)
	if err != nil {
		return findings{}, err
	}
	for _, verified := range run.found.verified {
		if status, exists := find(all, verified); !exists || !status.Complete() {
			m.checks.repeat(id, run)
			return m.verifyReplacements(ctx, id)
		}
	}
	return run.found, nil
}

// join returns the current run of a backup's check, or starts one that outlasts ctx.
func (b *backgroundChecks) join(ctx context.Context, m *Manager, id manifest.BackupID) (*replacementCheck, *checkRun, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	c := b.of[id]
	if c == nil {
		if len(b.of) >= maxChecks && !b.dropEnded() {
			return nil, nil, fmt.Errorf("%w: the checks of %d other deletions come first", ErrVerifying, len(b.of))
		}
		if b.of == nil {
			b.of = make(map[manifest.BackupID]*backgroundCheck)
		}
		c = &backgroundCheck{
			check:  &replacementCheck{manager: m, deleted: id, passed: make(map[coldobject.ID]bool)},
			expiry: time.AfterFunc(checkLife, func() { b.forget(id) }),
		}
		b.of[id] = c
	}
	c.expiry.Reset(checkLife)
	if c.last == nil {
		ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
		run := &checkRun{cancel: cancel, done: make(chan struct{})}
		c.last = run
		b.running.Go(func() {
			defer close(run.done)
			defer cancel()
			run.found, run.err = c.check.run(ctx)
		})
	}
	return c.check, c.last, nil
}

// dropEnded forgets one check that is not running, and reports whether there was one.
func (b *backgroundChecks) dropEnded() bool {
	for id, c := range b.of {
		if c.last == nil || c.last.ended() {
			b.forgetLocked(id)
			return true
		}
	}
	return false
}

// repeat discards the result of a run that has ended. The next run keeps its progress.
func (b *backgroundChecks) repeat(id manifest.BackupID, run *checkRun) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if c := b.of[id]; c != nil && c.last == run {
		c.last = nil
	}
}

// forget stops the check of a backup, and drops its progress.
func (b *backgroundChecks) forget(id manifest.BackupID) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.forgetLocked(id)
}

func (b *backgroundChecks) forgetLocked(id manifest.BackupID) {
	c := b.of[id]
	if c == nil {
		return
	}
	delete(b.of, id)
	c.expiry.Stop()
	if c.last != nil {
		c.last.cancel()
	}
}

// StopChecks stops the checks that DeleteUnlessLastCopy has left running, and waits for them.
func (m *Manager) StopChecks() {
	b := &m.checks
	b.mu.Lock()
	defer b.mu.Unlock() // held while waiting, so that no request starts a check meanwhile
	for id := range b.of {
		b.forgetLocked(id)
	}
	b.running.Wait()
}
