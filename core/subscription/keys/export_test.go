package keys

import (
	"context"
	"errors"
	"fmt"
	"time"

	"ursula/core/stream"
)

// Rotate makes a new signing key. The old ones stay published until signatures
// made before now are outside the replay window.
func (r *Ring) Rotate(ctx context.Context, now time.Time) error {
	for {
		set, version, err := r.load(ctx)
		if err != nil {
			return fmt.Errorf("keys: rotate: %w", err)
		}
		err = r.commit(ctx, set.rotated(now, newSeed()), version)
		if !errors.Is(err, stream.ErrMetadataConflict) {
			return err
		}
	}
}

// rotated returns the set with a new signing key and without outdated retired keys.
func (s keySet) rotated(now time.Time, seed []byte) keySet {
	kept := []retired{{s.public(), now.Add(2 * ReplayWindow).Unix()}}
	for _, old := range s.Retired {
		if old.Until > now.Unix() {
			kept = append(kept, old)
		}
	}
	s.Seed, s.Retired = seed, kept
	return s
}

// ReplayWindow is how long receivers are asked to accept a signature. A retired key is published
// for twice as long, for clocks that disagree.
const ReplayWindow = 5 * time.Minute
