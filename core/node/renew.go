package node

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"ursula/core/node/replica"
	"ursula/core/replication/group"
	"ursula/core/stream"
)

// renewals are the renewals of sliding TTLs that reads have in progress. There are never more of
// them than waiting readers.
type renewals struct {
	mu      sync.Mutex
	running map[incarnation]*renewal
}

type incarnation struct {
	group *replica.Group
	id    uint64
}

// renewal is one OpTouch. The reader that began it proposes it, and the others wait.
type renewal struct {
	began  time.Time     // a time before the leader stamped the command
	done   chan struct{} // closed when the following fields are set
	err    error
	gaveUp bool // the proposing reader's context ended, so err does not apply to the others
}

// renew proposes the renewal that a read found due, or waits for another reader's, so that many
// readers cause one command. It fails if the stream is gone, or the outcome is unknown. A full
// journal or an overloaded group does not fail a read.
func (r *reader) renew(ctx context.Context, g *replica.Group, info *stream.Info) error {
	foundDue := time.Now()
	for ctx.Err() == nil {
		shared, mine := r.renewals.join(incarnation{g, info.ID})
		if mine {
			r.touch(ctx, g, info, shared)
			return shared.failure()
		}
		select {
		case <-shared.done:
			// It serves this read too, unless it began so long before that the stream needs another
			// renewal.
			if !shared.gaveUp && foundDue.Sub(shared.began).Milliseconds() < info.Expiry.Slack() {
				return shared.failure()
			}
		case <-ctx.Done():
		}
	}
	return fmt.Errorf("%w: %w", group.ErrUnknownOutcome, context.Cause(ctx))
}

// touch proposes a renewal, unless another one has completed since it was found due.
func (r *reader) touch(ctx context.Context, g *replica.Group, info *stream.Info, mine *renewal) {
	defer close(mine.done)
	defer r.renewals.leave(incarnation{g, info.ID})
	now, due := g.Now(), false
	mine.err = g.ViewStream(info.Name, func(m *stream.Machine) {
		// A stream that is missing here was not renewed. The proposal follows it to the child of a
		// split, or finds it gone.
		_, err := m.Stat(info.Name, now)
		due = err != nil || m.NeedsTouch(info.Name, now)
	})
	if due {
		mine.err = r.proposer.Do(ctx, g.ID, &stream.Command{Op: stream.OpTouch, Name: info.Name})
		mine.gaveUp = mine.err != nil && ctx.Err() != nil
	}
}

// renewIfDue keeps a stream alive while a client reads a long page of it. The page continues if
// that fails.
func (r *reader) renewIfDue(ctx context.Context, g *replica.Group, name stream.Name, id uint64) {
	var info stream.Info
	due, now := false, g.Now()
	_ = g.ViewStream(name, func(m *stream.Machine) {
		found, err := m.Stat(name, now)
		info, due = found, err == nil && found.ID == id && m.NeedsTouch(name, now)
	})
	if due {
		_ = r.renew(ctx, g, &info)
	}
}

func (r *renewal) failure() error {
	refused := errors.Is(r.err, group.ErrNoSpace) || errors.Is(r.err, group.ErrOverloaded)
	if refused && !errors.Is(r.err, group.ErrUnknownOutcome) {
		return nil
	}
	return r.err
}

// join returns the renewal in progress, or a new one that the caller must carry out.
func (r *renewals) join(id incarnation) (running *renewal, mine bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if running := r.running[id]; running != nil {
		return running, false
	}
	if r.running == nil {
		r.running = make(map[incarnation]*renewal)
	}
	running = &renewal{began: time.Now(), done: make(chan struct{})}
	r.running[id] = running
	return running, true
}

func (r *renewals) leave(id incarnation) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.running, id)
}
