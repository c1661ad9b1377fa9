package objstore

import (
	"errors"
	"io"
)

// Unavailable wraps the error of a call that failed without learning anything about its object. The
// result matches ErrUnavailable and whatever cause matches, except for io.EOF, ErrNotFound,
// ErrTooLarge and ErrConflict: a dropped connection yields io.EOF too, and must not be mistaken for
// the end of an object.
func Unavailable(cause error) error { return &failure{cause} }

// failure has no Unwrap, which would expose the errors that Is hides.
type failure struct{ cause error }

func (f *failure) Error() string { return ErrUnavailable.Error() + ": " + f.cause.Error() }

// Is implements errors.Is.
func (f *failure) Is(target error) bool {
	switch target {
	case ErrUnavailable:
		return true
	case io.EOF, ErrNotFound, ErrTooLarge, ErrConflict:
		return false
	}
	return errors.Is(f.cause, target)
}

// As implements errors.As.
func (f *failure) As(target any) bool { return errors.As(f.cause, target) }
