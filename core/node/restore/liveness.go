package restore

import (
	"context"
	"errors"
	"fmt"
	"time"

	"ursula/core/cold/manifest"
	"ursula/core/objstore"
)

// silence is the age of the heartbeat from which its cluster counts as stopped: two missed
// heartbeats, and the time that one may take.
const silence = 2*manifest.HeartbeatEvery + 5*time.Second

// awaitSilence returns nil when the heartbeat is old enough, and ErrAlive as soon as it changes.
func awaitSilence(ctx context.Context, b objstore.Conditional, waiting func(time.Duration)) error {
	first, age, err := readHeartbeat(ctx, b)
	if first == nil || age >= silence {
		return err
	}
	if waiting != nil {
		waiting(silence - age)
	}
	for deadline := time.Now().Add(silence - age); time.Now().Before(deadline); {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(time.Second):
		}
		now, _, err := readHeartbeat(ctx, b)
		if err != nil {
			return err
		}
		if now != nil && now.Nonce != first.Nonce {
			return fmt.Errorf("%w: its heartbeat has just changed. Stop its nodes first, or restore a copy with --to; "+
				"--force fences them, and appends that only their disks have are then not in the new cluster", ErrAlive)
		}
	}
	return nil
}

// stoppedCleanly reports whether the leaders of all groups have written their last root.
func stoppedCleanly(ctx context.Context, b objstore.Conditional, groups int) bool {
	for g := range uint32(groups) {
		if root, err := manifest.ReadRoot(ctx, b, g); err != nil || !root.Stopped {
			return false
		}
	}
	return true
}

// readHeartbeat returns nil for a store without a heartbeat, and an empty heartbeat for a
// damaged one.
func readHeartbeat(ctx context.Context, b objstore.Conditional) (*manifest.Heartbeat, time.Duration, error) {
	h, age, err := manifest.ReadHeartbeat(ctx, b)
	switch {
	case errors.Is(err, objstore.ErrNotFound):
		return nil, 0, nil
	case errors.Is(err, manifest.ErrDamaged):
		return new(manifest.Heartbeat), age, nil
	case err != nil:
		return nil, 0, fmt.Errorf("read the heartbeat: %w", err)
	}
	return h, age, nil
}
