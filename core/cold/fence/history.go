package fence

import (
	"context"
	"errors"

	"golang.org/x/sync/errgroup"

	"ursula/core/cold/manifest"
	"ursula/core/objstore"
)

// rootsAtOnce limits how many roots a starting node reads concurrently.
const rootsAtOnce = 32

// history detects a disk rollback. Documents in the object store (manifest.Root and
// manifest.Heartbeat) record how far each group's log had got. history checks that each group's
// lineage (its history of leaderships) still includes the commands up to that point. It only reads,
// so a node that fails the check leaves the store unchanged.
//
// history reads the store first, and only then asks the groups for their lineages. A lineage covers
// all commands that were committed before it was asked for, and the store shows only committed
// commands. So a replica that merely lags never fails the check.
type history struct {
	groups Groups
	roots  objstore.Conditional
	store  manifest.StoreIdentity
}

// checkAll returns an error that wraps manifest.ErrBehind if a root or the heartbeat shows commands
// that a group lacks. Any other error comes from the object store.
func (h history) checkAll(ctx context.Context) error {
	roots := make([]*manifest.Root, h.groups.Count())
	var beat manifest.Heartbeat
	var reads errgroup.Group
	reads.SetLimit(rootsAtOnce)
	reads.Go(func() (err error) {
		beat, err = h.heartbeat(ctx)
		return err
	})
	for i := range roots {
		reads.Go(func() (err error) {
			roots[i], err = h.root(ctx, uint32(i))
			return err
		})
	}
	if err := reads.Wait(); err != nil {
		return err
	}
	checks, ctx := errgroup.WithContext(ctx)
	for i, root := range roots {
		var status manifest.GroupStatus
		if i < len(beat.Groups) {
			status = beat.Groups[i]
		}
		checks.Go(func() error { return h.compare(ctx, root, status) })
	}
	return checks.Wait()
}

// heartbeat reads the heartbeat. The result is zero if that is missing, damaged, or from another
// store or epoch.
func (h history) heartbeat(ctx context.Context) (manifest.Heartbeat, error) {
	found, _, err := manifest.ReadHeartbeat(ctx, h.roots)
	if err != nil || found.Store != h.store.Store || found.Epoch != h.store.Epoch {
		return manifest.Heartbeat{}, ignoreUnreadable(err)
	}
	return *found, nil
}

// check is like checkAll, but checks only the root of one group, and not the heartbeat.
func (h history) check(ctx context.Context, group uint32) error {
	root, err := h.root(ctx, group)
	if err != nil {
		return err
	}
	return h.compare(ctx, root, manifest.GroupStatus{})
}

// root reads a group's root. It drops the State and Tables fields, which can be large and which the
// check does not use. It returns nil if the root is missing, damaged, or from another store or
// epoch.
func (h history) root(ctx context.Context, group uint32) (*manifest.Root, error) {
	r, err := manifest.ReadRoot(ctx, h.roots, group)
	if err != nil || r.Store != h.store.Store || r.Epoch != h.store.Epoch {
		return nil, ignoreUnreadable(err)
	}
	r.State, r.Tables = nil, nil
	return r, nil
}

// ignoreUnreadable returns nil if err reports a missing or damaged document, and otherwise err.
func ignoreUnreadable(err error) error {
	if errors.Is(err, objstore.ErrNotFound) || errors.Is(err, manifest.ErrDamaged) {
		return nil
	}
	return err
}

// compare checks that a group has lost no commands. The group's lineage must include all commands
// that the given root and heartbeat status show.
//
// If the group has no quorum, its lineage is unavailable, and compare returns nil without checking.
// An error here would keep all other groups on this node from using the store. Skipping the check
// is safe, because the group's next leader checks the group's lineage against the root when it
// claims that root.
func (h history) compare(ctx context.Context, root *manifest.Root, status manifest.GroupStatus) error {
	if root == nil {
		return nil
	}
	l, err := h.groups.Lineage(ctx, root.Group)
	if err != nil {
		return ctx.Err()
	}
	if err := l.CheckRoot(root); err != nil {
		return err
	}
	return l.CheckConfirmed(root.Group, status.Term, status.Confirmed)
}
