package cold

import "time"

// turnTime is how long flushes, claims of roots or deletions go on before the other jobs get their
// turns. Under load, flushes and deletions may never run out of work. A step that has begun is
// finished.
const turnTime = time.Second

// sweepTurn decides how long a job of the sweeper lasts, and makes deletions match uploads.
//
// Time alone would let garbage grow without limit where deletions are slow, because uploads are
// concurrent and deletions are not. So a turn also lasts for as many deletions as there have been
// uploads, and Flusher.Run starts no upload meanwhile. If that leaves flushes too little time,
// memory fills up and the node refuses appends.
type sweepTurn struct {
	uploads *uploader
	kick    func()

	began    time.Time
	deleting bool // a turn is under way, and is not listing the store
	matched  int  // the value of uploads.stored that deletions have caught up with
	// behind means that no step of this turn has ended yet, or that the last one only matched an
	// upload. Uploads then wait for one more step, so that a backlog shrinks.
	behind bool
}

// holdsUploads reports whether uploads must wait for deletions. Flusher.Run is woken when that
// ends.
func (t *sweepTurn) holdsUploads() bool {
	return t.deleting && (t.behind || t.matched < t.uploads.stored)
}

func (t *sweepTurn) begin() { t.began, t.deleting, t.behind = time.Now(), true, true }

// end ends a turn, or one that was skipped for lack of work. The next turn owes only as many
// deletions as are deferred, up to one batch.
func (t *sweepTurn) end(deferred int) {
	t.deleting = false
	t.matched = max(t.matched, t.uploads.stored-min(deferred, maxGarbage))
}

// proceed is called after each step of the sweeper, and reports whether its turn goes on.
func (t *sweepTurn) proceed() bool {
	switch {
	case t.matched < t.uploads.stored:
		t.matched++
		t.behind = true
	case time.Since(t.began) >= turnTime:
		return false
	case t.behind:
		t.behind = false
		t.kick()
	}
	return true
}

// suspend lets uploads go on until resume is called.
func (t *sweepTurn) suspend() {
	t.deleting = false
	t.kick()
}

func (t *sweepTurn) resume() { t.deleting = true }
