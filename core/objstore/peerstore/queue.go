package peerstore

import (
	"time"

	"ursula/core/base/backoff"
)

// want is an object to be fetched.
type want struct{ prefix, key string }

// giveUp is how many fetches fail in a row before all of them pause.
const giveUp = 8

// queue holds the objects to fetch, oldest first. A failed fetch goes to the end, so
// that a lost object does not hold up the others. Fetching pauses when
// nothing else succeeds in between.
type queue struct {
	waiting []want
	streak  int // failures since the last success
	rest    backoff.Gate
}

func (q *queue) add(w want) { q.waiting = append(q.waiting, w) }

// next returns the next object to fetch, if no pause is under way.
func (q *queue) next(now time.Time) (want, bool) {
	if len(q.waiting) == 0 || q.rest.Closed(now) {
		return want{}, false
	}
	w := q.waiting[0]
	q.waiting = q.waiting[1:]
	return w, true
}

// failed puts an object back and reports whether a pause begins with it.
func (q *queue) failed(w want, now time.Time) bool {
	q.add(w)
	q.streak++
	if q.streak < min(giveUp, len(q.waiting)) || q.rest.Closed(now) {
		return false
	}
	q.rest.Fail(now)
	return true
}

func (q *queue) succeeded() {
	q.streak = 0
	q.rest.Succeed()
}
