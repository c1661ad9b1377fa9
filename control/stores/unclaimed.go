package stores

import (
	"context"
	"fmt"
	"time"

	"ursula/core/cold/manifest"
)

// unclaimedTimeout limits how long a new cluster waits for an unresponsive store.
const unclaimedTimeout = 5 * time.Second

// CheckUnclaimed returns an error that wraps manifest.ErrForeign if the configured store is in S3
// and has an identity. It may be called before Open. It ignores store failures, because a cluster
// can start without its store, and the claim repeats the check.
func (m *Manager) CheckUnclaimed(ctx context.Context) error {
	o := &m.options
	if o.Volatile || !o.Store.Shared() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, unclaimedTimeout)
	defer cancel()
	store, err := o.Open(ctx, o.Store)
	if err != nil {
		return nil
	}
	defer store.Close()
	id, err := manifest.ReadIdentity(ctx, store)
	if err != nil {
		return nil
	}
	return fmt.Errorf("%w: %s has the streams of store %s, and the data directories of all nodes are empty: %s",
		manifest.ErrForeign, o.Store, id.Store, manifest.ForeignAdvice)
}
