package store

import "errors"

// Unavailable returns an ErrUnavailable with a reason that clients may read. It must not name an
// address, a file or an object.
func Unavailable(reason string) error { return &unavailable{reason} }

type unavailable struct{ reason string }

func (u *unavailable) Error() string { return ErrUnavailable.Error() + ": " + u.reason }
func (u *unavailable) Unwrap() error { return ErrUnavailable }

// Public returns the part of an ErrUnavailable that clients may read: the outermost error of
// Unavailable in it, or else ErrUnavailable itself. The rest is for the log.
func Public(err error) error {
	if u, ok := errors.AsType[*unavailable](err); ok {
		return u
	}
	return ErrUnavailable
}
