package cold

import (
	"context"
	"time"
)

// turnTime is how long flushes, claims of roots or deletions go on before the other jobs get their
// turns. Under load, flushes and deletions may never run out of work. A step that has begun is
// finished.
const turnTime = time.Second

// sweepTurn limits the sweeper's turn in a round of Flusher.Run.
//
// Time alone would let garbage grow without limit where deletions are slow, because uploads are
// concurrent and deletions are not. So a turn also lasts for as many deletions as the round has had
// uploads, and flushes wait for those. If that leaves flushes too little time, memory fills up and
// the node refuses appends.
type sweepTurn struct {
	uploads *uploader
	reclaim func(context.Context)
	kick    func()

	began   time.Time
	matched int // the value of uploads.stored that deletions have caught up with
}

// run gives the sweeper a turn. Deferred deletions are added to its next turn, up to one batch.
func (t *sweepTurn) run(ctx context.Context, s *sweeper) {
	t.began = time.Now()
	s.sweep(ctx)
	deferred := s.measure()
	t.matched = max(t.matched, t.uploads.stored-min(deferred, maxGarbage))
}

// proceed is called after each step of the sweeper, and reports whether its turn goes on. It may
// flush first, because appends may have filled memory during the step.
func (t *sweepTurn) proceed(ctx context.Context) bool {
	switch {
	case t.matched < t.uploads.stored:
		t.matched++
	case time.Since(t.began) >= turnTime:
		t.kick()
		return false
	default:
		t.reclaim(ctx)
	}
	return true
}
