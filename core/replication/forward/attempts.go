package forward

import (
	"errors"
	"fmt"

	"ursula/core/replication/group"
	"ursula/core/stream"
)

// Attempts remembers whether an attempt to propose a command may have taken effect. A caller that
// repeats a command passes the error of each attempt to Note, and the last outcome to Outcome. The
// zero value is ready to use.
type Attempts struct{ uncertain bool }

// Note records the error of an attempt.
func (a *Attempts) Note(err error) {
	a.uncertain = a.uncertain || errors.Is(err, group.ErrUnknownOutcome)
}

// Outcome returns the command's error, given the result and the error of its last attempt. It
// leaves r as it is.
//
// After an unknown outcome, only a success is definite. Anything else becomes
// group.ErrUnknownOutcome: the earlier attempt may still be in flight, or it has succeeded, and the
// stream has changed since.
func (a *Attempts) Outcome(r *stream.Result, err error) error {
	switch {
	case !a.uncertain, errors.Is(err, group.ErrUnknownOutcome), err == nil && r.Err == nil:
		return err
	case err == nil:
		err = r.Err
	}
	return fmt.Errorf("%w: it was sent again and failed: %v", group.ErrUnknownOutcome, err)
}
