package vfs

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"syscall"
	"time"

	"ursula/core/base/backoff"
)

// How long an operation waits for a resource of the system, and the pauses between attempts.
const (
	defaultPatience = time.Second
	firstPause      = time.Millisecond
	longestPause    = 100 * time.Millisecond
)

// retry repeats an operation during a transient shortage of a system resource, such as file
// descriptors, which is not a disk failure. After the timeout it returns the last error.
func (o OS) retry(do func() error) error {
	timeout := cmp.Or(o.RetryTimeout, defaultPatience)
	begin, pause := time.Now(), backoff.Backoff{First: firstPause, Longest: longestPause}
	for {
		err, left := do(), timeout-time.Since(begin)
		if !isShortage(err) || left <= 0 {
			return quotaAsFull(err)
		}
		time.Sleep(min(pause.Next(), left))
	}
}

// quotaAsFull makes EDQUOT match ENOSPC, because callers recover from both in the same way.
func quotaAsFull(err error) error {
	if errors.Is(err, syscall.EDQUOT) {
		return fmt.Errorf("%w: %w", err, syscall.ENOSPC)
	}
	return err
}

func isShortage(err error) bool {
	var number syscall.Errno
	return errors.As(err, &number) && slices.Contains([]syscall.Errno{
		syscall.EMFILE, syscall.ENFILE, syscall.ENOMEM, syscall.ENOBUFS, syscall.EAGAIN, syscall.EINTR,
	}, number)
}

// retryFor is retry for an operation with a result.
func retryFor[T any](o OS, do func() (T, error)) (result T, err error) {
	err = o.retry(func() (err error) {
		result, err = do()
		return err
	})
	return result, err
}
