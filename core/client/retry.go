package client

import (
	"cmp"
	"context"
	"errors"
	"time"

	"ursula/core/base/backoff"
)

// Retry is the policy for retrying temporary failures.
type Retry struct {
	// Attempts limits consecutive failed attempts, including the first. 0 means 8; a negative
	// number retries until the context ends. With a limit, a call that waits for room in a full
	// bucket returns that refusal also if the context's deadline leaves no time for another
	// attempt.
	Attempts int
	// First is the pause after the first failure, doubled up to Max; the defaults are 100 ms and 10
	// s. Pauses have 20% jitter, so that clients do not all retry at once. A longer Retry-After
	// takes precedence.
	First, Max time.Duration
	// OnFailure, if set, is called with the first of consecutive failures if it will be retried. A
	// wait for room in a full bucket is reported even if other failures came first. The call waits
	// for OnFailure, so an Append from it to the Producer that has failed returns an error. It may
	// be called concurrently.
	//
	// Without it, such failures cause a warning in slog's default logger, unless a live read
	// reconnects at its first attempt. No call waits for the logger, which may write to a stream. A
	// Stream, or a Bucket with its streams, logs at most one such warning a minute, and one more of
	// a full bucket.
	OnFailure func(error)
}

func (r Retry) orDefault() Retry {
	if r.Attempts == 0 {
		r.Attempts = 8
	}
	r.First, r.Max = cmp.Or(r.First, 100*time.Millisecond), cmp.Or(r.Max, 10*time.Second)
	return r
}

// retries is the backoff state of one operation.
type retries struct {
	backoff.Backoff
	stream *Stream
	live   bool // the operation has had a success, and goes on
	full   bool // a full bucket has been reported
}

func (s *Stream) retries() retries {
	return retries{First: s.retry.First, Longest: s.retry.Max, stream: s}
}

// worked notes a success of a live read, or other progress of a read.
func (r *retries) worked() {
	r.Reset()
	r.live = true
}

// failed sleeps before the next attempt. It returns an error instead if ctx is done, err is
// permanent, or the attempts are used up.
func (r *retries) failed(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	next, most := r.Next(), r.stream.retry.Attempts
	full := isBucketFull(err)
	again := temporary(err) || full && backoff.WaitsForRoom(ctx)
	if !again || (most > 0 && r.Failures >= most) {
		return err
	}
	next = max(requestedDelay(err), next)
	deadline, limited := ctx.Deadline()
	keepsRefusal := full && most > 0 && limited
	if keepsRefusal && time.Until(deadline) < next+lastAttempt {
		return err
	}
	r.report(ctx, err, full && !r.full)
	r.full = r.full || full
	ended := r.stream.pause(ctx, next)
	if keepsRefusal && time.Until(deadline) <= 0 { // OnFailure or the pause was slow
		return err
	}
	return ended
}

// lastAttempt is the time before its deadline in which a call does not ask a full bucket again. If
// the deadline interrupted that request, a certain refusal would become an unknown outcome.
const lastAttempt = 250 * time.Millisecond

// report tells the application once why consecutive attempts fail. Live connections break
// routinely, so that alone is not logged. A failure that is urgent is told in any case.
func (r *retries) report(ctx context.Context, err error, urgent bool) {
	switch notify := r.stream.retry.OnFailure; {
	case notify != nil:
		if urgent || r.Failures == 1 {
			notify(err)
		}
	case urgent, r.live && r.Failures == 2, !r.live && r.Failures == 1:
		about := topicRetry
		if urgent {
			about = topicFull
		}
		r.stream.warner.log(ctx, about, "retrying after a failure; to handle this yourself, set Retry.OnFailure",
			"url", withoutSecrets(r.stream.URL()), "error", withoutSecrets(err.Error()))
	}
}

// temporary reports whether a retry may succeed. Unknown errors count as broken connections.
func temporary(err error) bool {
	if refused, ok := errors.AsType[*Error](err); ok {
		return refused.temporary()
	}
	if errors.Is(err, ErrUnconfirmed) {
		return true
	}
	return !errors.Is(err, ErrProtocol) && !errors.Is(err, ErrRewound) && !errors.Is(err, ErrTooLarge) &&
		!errors.Is(err, errInvalidHeader) && !errors.Is(err, errUnreadBody)
}

func isBucketFull(err error) bool {
	refused, ok := errors.AsType[*Error](err)
	return ok && refused.Code == codeBucketFull
}

// requestedDelay returns the pause that the server asked for.
func requestedDelay(err error) time.Duration {
	if refused, ok := errors.AsType[*Error](err); ok {
		return refused.RetryAfter
	}
	return 0
}

// withRetries calls try until it succeeds or must not be repeated.
func (s *Stream) withRetries(ctx context.Context, try func() error) error {
	attempts := s.retries()
	for {
		err := try()
		if err == nil {
			return nil
		}
		if err := attempts.failed(ctx, err); err != nil {
			return err
		}
	}
}

// pause waits for d or for the end of ctx.
func pause(ctx context.Context, d time.Duration) error {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-timer.C:
		return nil
	}
}
