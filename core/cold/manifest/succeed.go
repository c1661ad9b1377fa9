package manifest

import (
	"context"
	"fmt"

	"ursula/core/objstore"
)

// Succeed replaces the identity of a store with that of a restored cluster, usually of the next
// epoch. The error wraps objstore.ErrConflict if the store does not have the old identity any more.
// Writers of earlier epochs are fenced as soon as the roots are claimed in the new one.
func Succeed(ctx context.Context, b objstore.Conditional, old, next Identity) error {
	present, version, err := readIdentity(ctx, b)
	if err != nil {
		return err
	}
	if present != old {
		return fmt.Errorf("%w: another restore has replaced %s", objstore.ErrConflict, identityKey)
	}
	data, err := seal(next)
	if err != nil {
		return err
	}
	_, err = b.Replace(ctx, identityKey, version, data)
	return err
}
