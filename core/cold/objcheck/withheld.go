package objcheck

import (
	"errors"

	"ursula/core/objstore"
)

// IsWithheld reports whether a read has failed for a reason that may concern only its object: the
// object is archived or denied, or no member with a copy answers. Such an error proves no loss, but
// may last for months, so the work on other objects must not wait for it.
func IsWithheld(err error) bool {
	result := Of(err)
	return result == Archived || result == Denied || errors.Is(err, objstore.ErrNoCopyInReach)
}
