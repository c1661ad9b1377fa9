package client

import (
	"cmp"
	"context"
	"errors"
	"time"

	"ursula/core/base/backoff"
)

// Retry says how often and how slowly failures that may pass are tried again.
type Retry struct {
	// Attempts bounds the failures in a row, the first included; 0 is 8, and a negative
	// number means until the context ends.
	Attempts int
	// First is the pause after the first failure, doubled up to Max; zero values are
	// 100 ms and 10 s. Each pause is up to a fifth longer or shorter, so that clients do
	// not return all at once. A longer Retry-After wins.
	First, Max time.Duration
	// OnFailure, if there is one, gets the first of several failures in a row when there
	// will be another attempt. It may be called concurrently.
	OnFailure func(error)
}

func (r Retry) orDefault() Retry {
	if r.Attempts == 0 {
		r.Attempts = 8
	}
	r.First, r.Max = cmp.Or(r.First, 100*time.Millisecond), cmp.Or(r.Max, 10*time.Second)
	return r
}

// retries are the attempts at one activity.
type retries struct {
	backoff.Backoff
	stream *Stream
}

func (s *Stream) retries() retries {
	return retries{backoff.Backoff{Schedule: backoff.Schedule{First: s.retry.First, Longest: s.retry.Max}}, s}
}

// failed pauses after err, or returns why there will be no further attempt: the
// context's end, or err when it is permanent or came too often.
func (r *retries) failed(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	next, most := r.Next(), r.stream.retry.Attempts
	if !temporary(err) || (most > 0 && r.Failures >= most) {
		return err
	}
	if tell := r.stream.retry.OnFailure; tell != nil && r.Failures == 1 {
		tell(err)
	}
	return r.stream.pause(ctx, max(asked(err), next))
}

// temporary says whether another attempt may help. What is not a refusal is a broken connection.
func temporary(err error) bool {
	var refused *Error
	if errors.As(err, &refused) {
		return refused.temporary()
	}
	return !errors.Is(err, ErrProtocol) && !errors.Is(err, ErrRewound) && !errors.Is(err, ErrTooLarge)
}

// asked returns the pause that the server asked for.
func asked(err error) time.Duration {
	var refused *Error
	if errors.As(err, &refused) {
		return refused.RetryAfter
	}
	return 0
}

// again calls try until it succeeds or must not be repeated.
func (s *Stream) again(ctx context.Context, try func() error) error {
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
