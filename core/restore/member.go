package restore

import (
	"context"
	"fmt"
	"slices"

	"ursula/core/cold/manifest"
	"ursula/core/stream"
)

// A member writes no manifest to its directory, and neither does a node with --cold local. Nothing
// there says which objects it needs, so a new cluster would delete them as orphans. The checks in
// this file find the traces of such a node.

// checkTakeover returns ErrMember if a node has used the directory after its manifest ended.
func (p *Plan) checkTakeover(ctx context.Context) error {
	s, now := p.store, &p.present
	if s.id.Copy {
		return nil
	}
	// A member deletes the roots, and leaves the heartbeat. A copy of backups never had one.
	hasRoots := slices.ContainsFunc(now.roots, func(r *manifest.Root) bool { return r.Store != "" })
	if !hasRoots && (now.heartbeat.Store != "" || now.damagedBeat) {
		return usedByMember("it has a heartbeat, but no checkpoints")
	}
	// A member of release 0.5 or earlier leaves the roots, but does not claim them before it writes
	// objects in a new term.
	known, err := p.newestRootTerm(ctx)
	if err != nil {
		return err
	}
	for id := range s.sizes {
		last := now.root(id.Group).Term
		if last == 0 { // no leader's root is there, as after a takeover, which skips spareTerms
			last = known + spareTerms
		}
		if id.Object>>stream.ObjectTermShift > last && !isRebuilt(id) {
			return usedByMember(id.Key() + " is of a later term than the checkpoints")
		}
	}
	return nil
}

// newestRootTerm returns the newest term in which a leader is known to have written a root, those
// of backups included.
func (p *Plan) newestRootTerm(ctx context.Context) (term uint64, _ error) {
	for _, root := range p.present.roots {
		term = max(term, root.Term, root.AsCheckpointed().Term)
	}
	backups, err := p.store.backups(ctx)
	for _, b := range backups {
		for _, part := range b.parts {
			term = max(term, part.Root.Term)
		}
	}
	return term, err
}

// checkTarget returns ErrMember if the store of Options.To has an object that no restore of this
// cluster can have copied. The node of an earlier restore writes such objects, and no root, if it
// starts as a member.
func (p *Plan) checkTarget(ctx context.Context) error {
	target := &source{backend: p.options.To}
	if err := target.list(ctx); err != nil || target.term <= p.term+spareTerms/2 {
		// The earlier restore may have seen fewer terms.
		return err
	}
	return fmt.Errorf("%w: the store of --to has objects of a later cluster: choose a new prefix or an empty directory with --to", ErrMember)
}

func usedByMember(why string) error {
	return fmt.Errorf("%w: %s. The new cluster would delete that node's objects: continue in another store with --to", ErrMember, why)
}
