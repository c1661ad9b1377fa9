package restore

import (
	"context"
	"errors"
	"slices"

	"ursula/core/cold/manifest"
	"ursula/core/objstore"
	"ursula/core/stream"
)

// present is the newest state in a store, as far as it can be read.
type present struct {
	roots       []*manifest.Root   // by group; without a State if the group has no checkpoint
	unreadable  map[uint32]error   // why the root of a group is lost
	heartbeat   manifest.Heartbeat // empty if there is none
	incarnation uint64             // the greatest that the roots know
}

// readPresent reads the heartbeat and the roots. It then looks for further roots, because a running
// cluster may have split a group meanwhile.
func readPresent(ctx context.Context, s *source) (p present, err error) {
	heartbeat, _, err := readHeartbeat(ctx, s.bucket)
	if err != nil {
		return p, err
	}
	if heartbeat != nil && heartbeat.Store == s.id.Store {
		p.heartbeat = *heartbeat
	}
	p.unreadable = make(map[uint32]error)
	for len(p.roots) < s.found {
		for g := len(p.roots); g < s.found; g++ {
			if err := p.readRoot(ctx, s, uint32(g)); err != nil {
				return p, err
			}
		}
		if _, err := s.bucket.Stat(ctx, rootKey(uint32(s.found))); err == nil {
			s.found++
		} else if !errors.Is(err, objstore.ErrNotFound) {
			return p, err
		}
	}
	return p, nil
}

func (p *present) readRoot(ctx context.Context, s *source, g uint32) error {
	root, err := manifest.ReadRoot(ctx, s.bucket, g)
	if errors.Is(err, objstore.ErrNotFound) {
		root, err = &manifest.Root{Group: g}, s.neverHadOne(g)
	}
	var counters *stream.Machine
	if err == nil {
		counters, err = countersOf(root)
	}
	switch {
	case err == nil:
		p.incarnation = max(p.incarnation, counters.Newest())
	case isDamage(err):
		root, p.unreadable[g] = &manifest.Root{Group: g}, err
	default:
		return err
	}
	p.roots = append(p.roots, root)
	return nil
}

// root returns the root of a group, an empty one if the store has none.
func (p *present) root(g uint32) *manifest.Root {
	if int(g) < len(p.roots) {
		return p.roots[g]
	}
	return &manifest.Root{Group: g}
}

// hasState reports whether any group has a checkpoint.
func (p *present) hasState() bool {
	return slices.ContainsFunc(p.roots, func(r *manifest.Root) bool { return r.State != nil })
}

// countersOf returns the state of a root without its streams and metadata entries.
func countersOf(root *manifest.Root) (*stream.Machine, error) {
	r, err := stream.NewRebuild(root.State, nil)
	if err != nil {
		return nil, err
	}
	return r.Machine(nil), nil
}
