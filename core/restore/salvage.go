package restore

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/stream"
)

// Salvage implements stream.Salvager for the tables of a survivor.
func (o overlay) Salvage(id uint64, correct bool) (*stream.Remains, error) {
	if !o.below.Has(id) {
		return nil, errors.New("a temporary file in the new directory cannot be read")
	}
	return o.below.Salvage(id, correct, o.Tables)
}

// whole reports whether the replica has lost nothing to damaged tables.
func (r *replica) whole() bool { return len(r.Salvaged.Losses) == 0 && !r.Salvaged.LacksEntries }

// salvage replays the chosen replicas again that have lost entries, if the store or another
// directory has an earlier state of their group. It then lists what they still lack.
func (p *Plan) salvage(ctx context.Context, c *choice, disks []*disk, epoch uint64) error {
	for _, d := range disks {
		fallbacks := make(map[uint32]*stream.Fallback)
		for g, r := range d.replicas {
			if int(g) >= len(c.origins) || c.origins[g].replica != r || r.whole() {
				continue
			}
			switch f, err := p.fallback(ctx, g, r, disks, epoch); {
			case err != nil:
				return fmt.Errorf("group %d: %w", g, err)
			case f != nil:
				fallbacks[g] = f
			}
		}
		if len(fallbacks) == 0 {
			continue
		}
		again, err := readDisk(d.Survivor, p.scratch, fallbacks)
		if err != nil {
			return err
		}
		for _, g := range slices.Sorted(maps.Keys(again.replicas)) {
			// The children of a split gain from their parent's fallback.
			if int(g) < len(c.origins) && c.origins[g].replica == d.replicas[g] && !d.replicas[g].whole() {
				c.origins[g].replica = again.replicas[g]
			}
		}
	}
	for g, o := range c.origins {
		if o.replica == nil {
			continue
		}
		for _, file := range o.replica.Salvaged.Repaired {
			if !slices.Contains(p.Repaired, file) { // the groups of a split share tables
				p.Repaired = append(p.Repaired, file)
			}
		}
		for _, loss := range o.replica.Salvaged.Losses {
			p.damage = append(p.damage, fmt.Errorf("group %d: %w", g, loss))
		}
	}
	return nil
}

// fallback returns the newest other state of a group that a replica continues, or nil.
func (p *Plan) fallback(ctx context.Context, g uint32, r *replica, disks []*disk, epoch uint64) (best *stream.Fallback, err error) {
	if root := p.present.root(g).AsCheckpointed(); root.State != nil && continues(compareRoot(root, r, epoch)) {
		if best, err = p.checkpoint(ctx, root, r, epoch); err != nil {
			return nil, err
		}
	}
	for _, d := range disks {
		other := d.replicas[g]
		if other == nil || other.splitFrom != nil {
			continue
		}
		if other.whole() && continues(manifest.Compare(other.lineage, r.lineage)) && (best == nil || other.Applied >= best.From) {
			best = other.Machine.AsFallback(other.Applied)
		}
	}
	return best, nil
}

// checkpoint returns the readable entries of a root as a fallback for a replica.
func (p *Plan) checkpoint(ctx context.Context, root *manifest.Root, r *replica, epoch uint64) (*stream.Fallback, error) {
	tables := *root
	tables.Metadata = 0
	readable, losses, err := p.readable(ctx, &tables)
	if err != nil {
		return nil, err
	}
	// The cut may be later than the root's index says.
	from, to := root.Applied, max(root.Applied, root.Lineage.Head().Last)
	switch {
	case len(losses) > 0, root.Epoch < epoch, len(root.Lineage) == 0, from == 0:
		from, to = 0, 0
	case root.Stopped && to == from+1 && r.disk.Identity.Cluster == "":
		// A final checkpoint understates its index by one.
		from = to
	}
	return stream.NewFallback(from, to, p.store.id.ShareOf(root.Group, root.Share), func(add func([]byte) error) error {
		return manifest.Each(ctx, p.store.backend, readable, func(_ string, entry []byte) error { return add(entry) })
	}), nil
}

// settleSalvaged completes the state of a replica whose entries may come from older tables or from
// a fallback.
func (p *Plan) settleSalvaged(ctx context.Context, g uint32, r *replica) (err error) {
	for _, name := range r.Salvaged.Unconfirmed {
		p.unsure[name] = stream.AllOffsets
	}
	r.Machine.SizeObjects(func(object uint64) int64 {
		key := coldobject.Of(g, object).Key()
		for _, place := range p.objects.places(key) {
			found, failed := place.Stat(ctx, key)
			if failed == nil {
				return found.Size
			} else if !manifest.IsLost(failed) {
				err = errors.Join(err, failed)
			}
		}
		return 0
	})
	return err
}
