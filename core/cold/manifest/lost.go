package manifest

import (
	"errors"

	"ursula/core/cold/coldobject"
	"ursula/core/objstore"
)

// IsLost reports whether an error proves that a document, a table or a cold object is missing or
// damaged, so that a retry would fail too. A document above its size limit is damaged, because no
// release writes one.
//
// A loss can permit a deletion or a partial restore. So an error that includes a failed request
// proves none, whatever else it wraps: that covers outages, denials and archived objects.
func IsLost(err error) bool {
	if errors.Is(err, objstore.ErrUnavailable) {
		return false
	}
	missing := errors.Is(err, objstore.ErrNotFound) || errors.Is(err, coldobject.ErrNoRange)
	damaged := coldobject.IsCorrupt(err) || errors.Is(err, ErrDamaged) || errors.Is(err, objstore.ErrTooLarge)
	return missing || damaged
}
