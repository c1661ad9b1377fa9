package restore

import (
	"context"
	"errors"
	"fmt"
	"time"

	"ursula/core/base/backoff"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
)

const (
	// silence is the age of the heartbeat from which its cluster counts as stopped: two missed
	// heartbeats, and the time that one may take.
	silence = 2*manifest.HeartbeatEvery + manifest.HeartbeatTimeout
	// recentRoot is the age up to which a root shows a cluster that runs without heartbeats: the
	// default time between two checkpoints, and a minute to write one.
	recentRoot = 6 * time.Minute
)

func alive(evidence string) error {
	return fmt.Errorf("%w: %s. Stop its nodes first, or restore a copy with --to and --drill; "+
		"--force fences them, and appends that only their disks have are then not in the new cluster", ErrAlive, evidence)
}

// awaitSilence returns nil when the heartbeat is old enough, and ErrAlive if it changes meanwhile.
// A store may refuse heartbeats and accept checkpoints, so the roots of the groups count too.
func awaitSilence(ctx context.Context, b objstore.Conditional, groups int, waiting func(time.Duration)) error {
	first, age, err := readHeartbeat(ctx, b)
	if err != nil {
		return err
	}
	deadline := time.Now().Add(silence - age)
	before, err := runningRoots(ctx, b, groups)
	if err != nil {
		return err
	}
	if first == nil { // one has been due since the store was claimed
		if age, err = ageOf(ctx, b, identityKey); err != nil {
			return err
		}
		return checkLateRoots(ctx, b, before, new(manifest.Heartbeat), age)
	}
	if age >= silence {
		return checkLateRoots(ctx, b, before, first, age)
	}
	if waiting != nil {
		waiting(silence - age)
	}
	for over := false; !over; over = !time.Now().Before(deadline) {
		if err := backoff.Sleep(ctx, time.Second); err != nil {
			return err
		}
		now, _, err := readHeartbeat(ctx, b)
		if err != nil {
			return err
		}
		if now != nil && now.Nonce != first.Nonce {
			return alive("its heartbeat has just changed")
		}
	}
	after, err := runningRoots(ctx, b, groups)
	if err != nil {
		return err
	}
	for g, root := range after {
		if root != nil && (before[g] == nil || root.Nonce != before[g].Nonce) {
			return alive(fmt.Sprintf("the root of group %d has just changed", g))
		}
	}
	return nil
}

// runningRoots returns, by group, the roots whose writer meant to go on. It leaves out a final
// checkpoint, the claim of a restore, and a root that is missing or damaged.
func runningRoots(ctx context.Context, b objstore.Conditional, groups int) ([]*manifest.Root, error) {
	roots := make([]*manifest.Root, groups)
	return roots, eachGroup(groups, func(g int) error {
		root, err := manifest.ReadRoot(ctx, b, uint32(g))
		if err == nil && !root.Stopped && root.Term != 0 {
			roots[g] = root
		}
		if manifest.IsLost(err) {
			return nil
		}
		return inPart(fmt.Sprint("group ", g), err)
	})
}

// checkLateRoots returns ErrAlive for a recent root from well after a heartbeat of the given age.
// A crash leaves none, because it ends both kinds of writes at once.
func checkLateRoots(ctx context.Context, b objstore.Conditional, roots []*manifest.Root, h *manifest.Heartbeat, beatAge time.Duration) error {
	return eachGroup(len(roots), func(g int) error {
		if roots[g] == nil || knowsRoot(h, roots[g]) { // someone may have put it back just now
			return nil
		}
		age, err := ageOf(ctx, b, manifest.RootKey(uint32(g)))
		if err != nil || age >= recentRoot || beatAge-age <= silence {
			return err
		}
		return alive(fmt.Sprintf("it writes no heartbeat, but wrote the root of group %d only %v ago, which counts for another %v",
			g, age.Round(time.Second), (recentRoot - age).Round(time.Second)))
	})
}

// knowsRoot reports whether a heartbeat names a root, or a later one.
func knowsRoot(h *manifest.Heartbeat, root *manifest.Root) bool {
	if h.Store != root.Store || int(root.Group) >= len(h.Groups) {
		return false
	}
	status := h.Groups[root.Group]
	return root.Epoch < h.Epoch || root.Epoch == h.Epoch && root.Term <= status.Term && root.Applied <= status.Applied
}

// ageOf returns the age of a document by the store's clock, and 0 if there is none.
func ageOf(ctx context.Context, b objstore.Conditional, key string) (time.Duration, error) {
	_, _, age, err := b.ReadAged(ctx, key, manifest.MaxRoot)
	if errors.Is(err, objstore.ErrNotFound) {
		return 0, nil
	}
	return age, err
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
