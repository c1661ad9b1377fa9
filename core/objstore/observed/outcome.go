package observed

import (
	"context"
	"errors"
	"io"
	"time"

	"ursula/core/objstore"
)

// outcome classifies the error of a call.
type outcome int

const (
	succeeded  outcome = iota // includes a read that reached the end of the object
	notFound                  // objstore.ErrNotFound
	conflict                  // objstore.ErrConflict
	canceled                  // context.Canceled
	tooLarge                  // objstore.ErrTooLarge
	invalidKey                // objstore.ErrKey: the adapter sent no request
	unanswered                // objstore.ErrUnavailable, or a deadline
	archived                  // objstore.ErrArchived
	refused                   // objstore.ErrRefused
	// call.narrow divides refusals further.
	refusedAlone // other objects have been read since this one was first refused
	refusedAll   // no read has had another answer for failAfter
	otherError
)

func classify(err error) outcome {
	switch {
	case err == nil, err == io.EOF:
		return succeeded
	case errors.Is(err, objstore.ErrNotFound):
		return notFound
	case errors.Is(err, objstore.ErrConflict):
		return conflict
	case errors.Is(err, context.Canceled):
		return canceled
	case errors.Is(err, objstore.ErrTooLarge):
		return tooLarge
	case errors.Is(err, objstore.ErrKey):
		return invalidKey
	case errors.Is(err, objstore.ErrArchived):
		return archived
	case errors.Is(err, objstore.ErrRefused):
		return refused
	case errors.Is(err, objstore.ErrUnavailable), errors.Is(err, context.DeadlineExceeded):
		return unanswered
	}
	return otherError
}

// done reports whether statistics and traces show the call as carried out. A cancellation is not
// the store's failure.
func (o outcome) done() bool {
	return o == succeeded || o == notFound || o == conflict || o == archived || o == canceled
}

// verdict is what a call proves about the store.
type verdict int

const (
	inconclusive verdict = iota
	success
	failure
	givenUp // for the breaker only: the caller has waited, and then canceled the call
)

// forBreaker says whether the store answered. Any error other than unavailability is an answer.
// A cancellation is no failure: the caller may have left, or have its answer from a hedge.
func (o outcome) forBreaker(abandoned bool) verdict {
	switch {
	case o == invalidKey, o == refused:
		return inconclusive
	case o == refusedAll:
		return failure
	case o != canceled && o != unanswered:
		return success
	case abandoned:
		return inconclusive
	case o == canceled:
		return givenUp
	}
	return failure
}

// forHealth says whether the store worked. Unlike for the breaker, an unexpected error is a
// failure.
func (o outcome) forHealth(abandoned bool) verdict {
	switch {
	case o == succeeded, o == notFound, o == conflict, o == tooLarge, o == archived:
		return success
	case o == invalidKey, o == refusedAlone, abandoned:
		return inconclusive
	}
	return failure
}

// minWait is how long a caller must have waited for its timeout or cancellation to count against
// the store.
const minWait = time.Second

// abandoned reports whether the caller gave up too soon after start for the store to be blamed.
func abandoned(ctx context.Context, start time.Time) bool {
	return ctx.Err() != nil && time.Since(start) < minWait
}
