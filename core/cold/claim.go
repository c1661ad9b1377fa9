package cold

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"
	"time"

	"ursula/core/base/invariants"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
)

// claim holds what is needed to write the manifest: the object store and that store's identity. A
// node creates its claim only after it has verified that the store belongs to its cluster. This
// claim on the whole store is distinct from the claim on one group's root (see rootClaimer).
type claim struct {
	roots objstore.Conditional
	store manifest.StoreIdentity
}

// rootClaimer claims the manifest.Root of each group that this node leads: it rewrites each root
// with the current term, which fences earlier leaders. If a group's write to the manifest fails,
// the rootClaimer drops the claim on that group's root. The node must then claim the root again
// before its next write.
type rootClaimer struct {
	claim    *atomic.Pointer[claim]
	puts     *storeBackoff
	grace    time.Duration
	now      func() time.Time // see Options.Now
	outdated func(error)      // see Manifest.Outdated
}

// tryClaim claims the root of a group, and reports whether this node may now write that root. Until
// the claim succeeds, the node must neither write nor delete the group's objects, because another
// node may still lead.
func (rc *rootClaimer) tryClaim(ctx context.Context, r *replica, term uint64) bool {
	return rc.claimRoot(ctx, r, term) == nil
}

// errClaimInUse means that a checkpoint of an earlier term has not ended yet.
var errClaimInUse = errors.New("the former claim is still in use")

// claimRoot is like tryClaim but returns the error, which it has already passed to publishFailed.
func (rc *rootClaimer) claimRoot(ctx context.Context, r *replica, term uint64) error {
	if r.published != nil && r.published.term == term {
		return nil
	}
	if r.publishing != nil {
		return errClaimInUse
	}
	c := rc.claim.Load()
	p := &published{
		writer: manifest.NewWriter(c.roots, c.store, r.ID()).WithLineage(r.Lineage), term: term,
		unneeded: make(map[string]unneededObject),
	}
	if len(r.Garbage()) > 0 {
		p.writer.HasGarbage(rc.now())
	}
	var err error
	p.root, err = p.writer.Claim(ctx, term)
	if err != nil {
		invariants.Mark("cold: the claim of a root fails")
		rc.publishFailed(ctx, r, term, err)
		return err
	}
	// The index is 0 if the group has no checkpoint since the store was created or restored.
	p.base.Index = p.root.Applied
	p.waiting = p.root.Waiting
	p.pins = newBackupPins(r.Backups(), rc.grace, time.Now())
	// Keep this term's grace periods. If they restarted, a store that fails one write per period
	// would never get an object deleted. The root is the last one that this leader wrote or tried
	// to write, so it needs none of these objects.
	if last := r.lastClaim; last != nil && last.term == term && p.root.Applied >= last.root.Applied {
		p.unneeded, p.pins, p.firstDue = last.unneeded, last.pins, last.firstDue
	}
	r.published, r.lastClaim, r.sweep.scans = p, nil, 0
	r.sweep.requestScan()
	r.Claimed(ctx, term, p.writer.Replaced())
	r.Listed(p.root.Listing())
	return nil
}

// publishFailed handles a failed write to the manifest: it gives up the claim on the group's root
// and starts a backoff.
//
// It also stops the node, by calling rc.outdated, if both hold:
//   - the error shows that another leader or cluster has taken over the manifest, or that the
//     object store has a later state of the group than this node, or a diverged one;
//   - Raft confirms that this node still leads in the same term.
//
// Such an error is normal for a node that has just lost its leadership. But if the current leader
// gets it, that leader's data directory must be outdated, for example after a disk rollback or a
// restore.
func (rc *rootClaimer) publishFailed(ctx context.Context, r *replica, term uint64, err error) {
	r.published, r.lastClaim = nil, cmp.Or(r.published, r.lastClaim)
	final := errors.Is(err, manifest.ErrFenced) || errors.Is(err, manifest.ErrForeign) || errors.Is(err, manifest.ErrBehind)
	if final && r.Confirm(ctx) == nil && r.Term() == term {
		rc.outdated(err)
	}
	if errors.Is(err, objstore.ErrUnavailable) {
		r.putFailed(ctx, rc.puts, "write the manifest", err)
		return
	}
	r.commitFailed(err)
}
