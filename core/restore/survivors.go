package restore

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"ursula/core/base/shellquote"
	"ursula/core/cold/manifest"
	"ursula/core/replication/raftgroup"
	"ursula/core/stream/slot"
)

// replica is a group as a survivor has it.
type replica struct {
	*raftgroup.Replayed
	disk    *disk
	lineage manifest.Lineage
	// committed is the lineage without a last command that a later leader may have replaced.
	committed manifest.Lineage
	// splitFrom is the parent, if the replica is only the result of a split in the parent's last
	// command. If a later leader has replaced that command, the group never existed, or its number
	// went to another split.
	splitFrom *replica
}

func (r *replica) origin() origin {
	return origin{name: r.disk.Dir, replica: r, share: r.Machine.Share(), parent: r.Machine.Group()}
}

// chooseReplicas lets the survivors' replicas replace the roots that are not newer.
func (p *Plan) chooseReplicas(ctx context.Context, c *choice) error {
	if len(p.options.Survivors) == 0 {
		return nil
	}
	disks, err := p.readDisks(c)
	if err != nil {
		return err
	}
	newest, terms := make(map[uint32]origin), make(map[uint32]uint64)
	c.survived = make(map[uint32]bool)
	for _, d := range disks {
		p.objects.addObjects(ctx, d.Dir, d.Survivor.Objects)
		p.damage = append(p.damage, d.damage...)
		maps.Copy(p.truncated, d.truncated)
		for g, r := range d.replicas {
			terms[g] = max(terms[g], r.End.Term)
			if best := newest[g].replica; r.splitFrom == nil && (best == nil || newer(r, best)) {
				newest[g] = r.origin()
			}
		}
	}
	epoch, err := p.epochOf(disks)
	if err != nil {
		return err
	}
	// A preference that only chooses among directories leaves the store's newer states of that
	// history in.
	c.overStore = p.options.Prefer != "" && len(disks) == len(p.options.Survivors)
	for g, o := range newest {
		c.overStore = c.overStore || p.options.Prefer != "" && compareRoot(p.present.root(g).AsCheckpointed(), o.replica, epoch) == manifest.Diverged
	}
	for _, g := range slices.Sorted(maps.Keys(terms)) { // parents come before their children
		o, root := cmp.Or(newest[g], c.unstartedChild(g, disks)), p.present.root(g).AsCheckpointed()
		if o.replica == nil {
			continue
		}
		c.survived[g] = true
		relation := compareRoot(root, o.replica, epoch)
		switch storeCounts := relation == manifest.Descendant || relation == manifest.Diverged; {
		case storeCounts && c.overStore:
			c.discardsStore = true
		case relation == manifest.Diverged:
			return diverged(fmt.Sprintf("group %d in the store is not of the same history as in %s", g, o.name), o.name, TheStore)
		case relation == manifest.Descendant:
			continue
		}
		if epoch == 0 || root.Epoch == epoch {
			terms[g] = max(terms[g], root.Term)
		}
		// A later leader may have replaced its last command, unless the root has that.
		confirmed := relation != manifest.Ancestor && manifest.CompareRoot(root, o.replica.lineage) != manifest.Diverged
		o.unsure = !confirmed && terms[g] > o.replica.End.Term
		*c.at(g) = o
	}
	if c.discardsStore {
		c.dropLaterSplits()
	}
	return p.salvage(ctx, c, disks, epoch)
}

// unstartedChild returns the initial state of a group, if a survivor's last command has split it
// off and the parent's chosen replica has that command. A checkpoint with the split needs none,
// because the child writes its own first.
func (c *choice) unstartedChild(g uint32, disks []*disk) origin {
	for _, d := range disks {
		r := d.replicas[g]
		if r == nil || r.splitFrom == nil {
			continue
		}
		if parent := c.at(r.splitFrom.Machine.Group()).replica; parent != nil && continues(manifest.Compare(r.splitFrom.lineage, parent.lineage)) {
			return r.origin()
		}
	}
	return origin{}
}

// dropLaterSplits forgets the groups that only the store's history has split off from a chosen
// replica.
func (c *choice) dropLaterSplits() {
	for g, o := range c.origins {
		if o.root != nil && slices.ContainsFunc(c.origins, func(parent origin) bool {
			return parent.replica != nil && contains(parent.share, o.share)
		}) {
			c.origins[g] = origin{parent: uint32(g)}
		}
	}
}

// readDisks reads all survivors, and returns those of the history that counts.
func (p *Plan) readDisks(c *choice) (disks []*disk, err error) {
	for _, s := range p.options.Survivors {
		d, err := readDisk(s, p.scratch, nil)
		if err != nil {
			return nil, err
		}
		for _, r := range d.replicas {
			c.term, c.incarnation = max(c.term, r.End.Term), max(c.incarnation, r.Machine.Newest())
		}
		disks = append(disks, d)
	}
	prefer := p.options.Prefer
	chosen := slices.IndexFunc(disks, func(d *disk) bool { return d.Dir == prefer })
	switch {
	case prefer == TheStore && p.store.backend == nil:
		return nil, fmt.Errorf("--prefer %s: %w", TheStore, ErrNoStore)
	case prefer == TheStore:
		return nil, nil
	case chosen >= 0:
		preferred := disks[chosen]
		disks = slices.DeleteFunc(disks, func(d *disk) bool { return difference(d, preferred) != "" })
	case prefer != "":
		return nil, fmt.Errorf("--prefer %q is neither one of the directories nor %q", prefer, TheStore)
	}
	for i, a := range disks {
		for _, b := range disks[:i] {
			if why := difference(a, b); why != "" {
				return nil, diverged(fmt.Sprintf("%s and %s %s", b.Dir, a.Dir, why), b.Dir, a.Dir)
			}
		}
	}
	return disks, nil
}

func diverged(why, one, other string) error {
	return fmt.Errorf("%w: %s. Choose with --prefer %s or --prefer %s; a second run with the other choice, "+
		"and with --to and --drill, exports the other history", ErrDiverged, why, shellquote.Word(one), shellquote.Word(other))
}

// difference says why two directories are not of one history, or returns "".
func difference(a, b *disk) string {
	x, y := a.Identity.Cluster, b.Identity.Cluster
	if a.Identity.Groups != b.Identity.Groups || x != y && a.Identity.Disk != b.Identity.Disk ||
		x == "" && y == "" && a.Identity.Disk != b.Identity.Disk {
		return "are of different clusters"
	}
	for _, g := range a.groups() {
		if one, other := a.replicas[g], b.replicas[g]; other != nil && one.splitFrom == nil && other.splitFrom == nil &&
			order(one, other) == manifest.Diverged {
			return fmt.Sprintf("have different entries in group %d", g)
		}
	}
	return ""
}

// order compares two replicas of a group. A last command that a later leader has replaced was never
// acknowledged, and does not count.
func order(a, b *replica) manifest.Relation {
	relation := manifest.Compare(a.lineage, b.lineage)
	switch {
	case relation != manifest.Diverged:
		return relation
	case a.End.Term < b.End.Term && continues(manifest.Compare(a.committed, b.lineage)):
		return manifest.Ancestor
	case b.End.Term < a.End.Term && continues(manifest.Compare(b.committed, a.lineage)):
		return manifest.Descendant
	}
	return manifest.Diverged
}

// continues reports whether the second of two compared states has all that the first has.
func continues(r manifest.Relation) bool { return r == manifest.Same || r == manifest.Ancestor }

// newer reports whether a has more than b, or the same with less damage or from a later leader.
func newer(a, b *replica) bool {
	relation := order(a, b)
	if relation == manifest.Same && a.whole() != b.whole() {
		return a.whole()
	}
	return relation == manifest.Descendant || relation == manifest.Same && a.End.Term > b.End.Term
}

// epochOf checks that the survivors belong to the store, and returns their epoch there, 0 if none
// of them has group 0. Without a store it takes over their identity.
func (p *Plan) epochOf(disks []*disk) (uint64, error) {
	id := &p.store.id
	for _, d := range disks {
		groups := d.Identity.Groups
		switch {
		case p.store.backend == nil:
			id.Store, id.Groups, id.Slots = cmp.Or(id.Store, d.store.Store), groups, int(slot.Count(uint32(groups)))
		case groups != id.Groups || d.store.Store != "" && d.store.Store != id.Store:
			return 0, fmt.Errorf("%w than %s: name its store with --from, or do without by --no-store", manifest.ErrForeign, d.Dir)
		case d.store.Epoch > id.Epoch:
			return 0, fmt.Errorf("%w: it has epoch %d, and %s is of epoch %d: name the store that the cluster used last with --from",
				manifest.ErrForeign, id.Epoch, d.Dir, d.store.Epoch)
		case d.store.Epoch != 0:
			return d.store.Epoch, nil
		}
	}
	return 0, nil
}

// compareRoot compares a root with a replica of a cluster in an epoch.
func compareRoot(root *manifest.Root, r *replica, epoch uint64) manifest.Relation {
	switch {
	case root.State == nil, root.Epoch < epoch, root.Applied == 0 && root.Epoch == epoch:
		return manifest.Ancestor
	case root.Applied == 0, epoch != 0 && root.Epoch > epoch:
		// A takeover by release 0.2 forgets the index.
		return manifest.Diverged
	}
	relation := manifest.CompareRoot(root, r.lineage)
	if relation == manifest.Same && root.Lineage.Head().Last > root.Applied {
		return manifest.Descendant // the cut may be later than the root's index says
	}
	if relation == manifest.Diverged && root.Term > r.End.Term {
		if before := manifest.CompareRoot(root, r.committed); before == manifest.Same || before == manifest.Descendant {
			return manifest.Descendant
		}
	}
	return relation
}
