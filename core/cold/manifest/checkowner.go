package manifest

import (
	"context"

	"ursula/core/objstore"
)

// CheckOwner reads the identity of an object store that was claimed earlier. The error wraps
// ErrFenced if a restore or a recovery has raised its epoch since, and ErrForeign if another store
// has replaced it.
func CheckOwner(ctx context.Context, b objstore.Conditional, own Identity) error {
	present, err := ReadIdentity(ctx, b)
	if err != nil || present.Store == own.Store && present.Epoch <= own.Epoch {
		return err
	}
	return present.admits(own)
}
