package coldobject

import (
	"errors"
	"fmt"
)

// The ways in which an object can be damaged, found inside a CorruptionError.
var (
	ErrChecksum  = errors.New("checksum does not match")
	ErrTruncated = errors.New("data ends early")
	ErrFormat    = errors.New("not a valid cold object")
)

// ErrLimit says that an object or a read would be larger than the format
// allows.
var ErrLimit = errors.New("beyond the limits of a cold object")

// ErrRange says that a range to be written contradicts itself.
var ErrRange = errors.New("malformed range")

// CorruptionError says that an object does not hold what was written into it.
type CorruptionError struct {
	Object string // the object's key
	Offset int64  // of the damaged part, in bytes from the object's beginning
	Err    error  // ErrChecksum, ErrTruncated or one that wraps ErrFormat
}

// Error implements error.
func (e *CorruptionError) Error() string {
	return fmt.Sprintf("corrupt cold object %s at byte %d: %v", e.Object, e.Offset, e.Err)
}

// Unwrap returns the kind of damage.
func (e *CorruptionError) Unwrap() error { return e.Err }

func corrupt(id ID, offset int64, err error) error {
	return &CorruptionError{Object: id.Key(), Offset: offset, Err: err}
}

func versionError(version uint16) error {
	return fmt.Errorf("%w: version %d, want %d", ErrFormat, version, Version)
}
