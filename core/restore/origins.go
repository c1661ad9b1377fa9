package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
	"ursula/core/stream"
	"ursula/core/stream/slot"
)

// origin is where the state of a group comes from: a survivor's replica, a root, or nowhere.
type origin struct {
	name    string // see Group.From
	replica *replica
	unsure  bool           // the replica's last command may not have been committed
	root    *manifest.Root // root of the group, or of its parent from before the split
	share   slot.Share     // slots that the group claims
	parent  uint32         // parent of a group without a state
}

// applied returns a log index up to which the state has the committed commands, or 0.
func (o *origin) applied() uint64 {
	switch {
	case o.unsure:
		return o.replica.Committed
	case o.replica != nil:
		return o.replica.Applied
	case o.root != nil:
		return o.root.AsCheckpointed().Applied
	}
	return 0
}

// choice is the origins of all groups.
type choice struct {
	origins       []origin // by group
	discardsStore bool     // the store's newest state is not continued
	// overStore means that the survivors' replicas are preferred to whatever the store has of their
	// groups.
	overStore   bool
	term        uint64          // the newest that any replica knows
	incarnation uint64          // the newest incarnation that any replica knows
	survived    map[uint32]bool // groups with a replica on a survivor; nil without survivors
}

// at returns the origin of a group, and adds the groups up to it.
func (c *choice) at(group uint32) *origin {
	for g := uint32(len(c.origins)); g <= group; g++ {
		c.origins = append(c.origins, origin{parent: g})
	}
	return &c.origins[group]
}

// storedStreams returns about how many streams come from the store's roots.
func (c *choice) storedStreams() (n int) {
	for g, o := range c.origins {
		if o.root != nil && o.root.Group == uint32(g) {
			n += o.root.Streams
		}
	}
	return n
}

// choose finds the newest state of each group, and divides the slots among the groups.
func (p *Plan) choose(ctx context.Context) (*choice, error) {
	c, s, roots := new(choice), p.store, p.present.roots
	if p.options.Backup != "" {
		c.discardsStore, roots = true, s.roots
		p.damage = append(p.damage, s.lostParts()...)
	}
	for g, root := range roots {
		if o := c.at(uint32(g)); root.State != nil {
			o.name, o.root, o.share = TheStore, root, s.id.ShareOf(uint32(g), root.Share)
		}
	}
	if err := p.chooseReplicas(ctx, c); err != nil {
		return nil, err
	}
	c.at(uint32(s.id.Groups - 1))
	if err := p.chooseStateless(c); err != nil {
		return nil, err
	}
	claims := make([]slot.Share, len(c.origins))
	for g, o := range c.origins {
		claims[g] = o.share
	}
	if err := s.divideClaims(claims); err != nil {
		return nil, err
	}
	for _, added := range s.added {
		from := c.origins[added.parent]
		if from.replica != nil {
			return nil, fmt.Errorf("%w: the replica of group %d predates a split whose child has no state", errSlotsUncovered, added.parent)
		}
		c.origins = append(c.origins, origin{name: from.name, root: from.root, share: added.Share, parent: added.parent})
	}
	return c, nil
}

// chooseStateless settles the slots of the groups that have no state. One that was split off may be
// part of its parent's older root. Otherwise it is lost, unless it is known to be empty.
func (p *Plan) chooseStateless(c *choice) error {
	id, backup := &p.store.id, p.options.Backup != ""
	for g := uint32(0); int(g) < len(c.origins); g++ { // children are added on the way
		o := &c.origins[g]
		if o.name == "" && o.share.Empty() {
			o.share = id.ShareOf(g, nil)
			if !backup && p.present.unreadable[g] != nil && p.present.heartbeat.Lists(g) {
				o.share = id.ShareOf(g, p.present.heartbeat.Groups[g].Share)
			}
		}
		if why := p.whyLost(g, o); why != nil {
			p.damage = append(p.damage, fmt.Errorf("group %d: all of its streams: %w", g, why))
			p.rootless = p.rootless || why != errNoCheckpoint || p.store.hasObjects(g)
			delete(p.truncated, g)
		} else if !backup && !c.overStore && o.replica == nil && p.present.saved[g] && p.present.root(g).State == nil {
			why = cmp.Or(p.present.unreadable[g], fmt.Errorf("%w: %s", objstore.ErrNotFound, manifest.RootKey(g)))
			p.damage = append(p.damage, fmt.Errorf("group %d: its changes since its parent's last checkpoint before the split: %w", g, why))
		}
		children, err := o.movedSlots()
		if err != nil {
			return fmt.Errorf("group %d: %w", g, err)
		}
		for _, given := range children {
			child := c.at(given.Group)
			if child.name != "" {
				continue
			}
			child.parent, child.share = g, given.Share
			if backup && p.store.claim(given.Group).Empty() {
				child.share = slot.Share{} // other parts have these slots
			}
			if older := p.rootBeforeSplit(g, given); !backup && older != nil {
				child.name, child.root = TheStore, older
			}
		}
	}
	return nil
}

// rootBeforeSplit returns the root that still has the slots which a group names as moved, or nil.
// It may be that of a later group, because an initial group names all of its descendants after a
// restore.
func (p *Plan) rootBeforeSplit(group uint32, given stream.MovedSlots) (found *manifest.Root) {
	for g := group; g < given.Group; g++ {
		if root := p.present.root(g); root.State != nil && contains(p.store.id.ShareOf(g, root.Share), given.Share) {
			found = root
		}
	}
	return found
}

var errNoCheckpoint = errors.New("it has no checkpoint in this store; if the cluster was changing stores, use the former one")

// errNoRoot is about the backup in which a restore has kept the state that it replaced.
var errNoRoot = errors.New("the store had no readable checkpoint of it when the backup was saved")

// whyLost returns nil if a group has a state, or is known to have had no streams in the store.
func (p *Plan) whyLost(g uint32, o *origin) error {
	switch {
	case o.name != "":
		return nil
	case p.options.Backup != "":
		if s := p.store; !s.claim(g).Empty() && awaitsCheckpoint(s.roots[g]) && !slices.Contains(s.lacks, g) {
			// See lostParts.
			return errNoRoot
		}
	case p.present.unreadable[g] != nil:
		return p.present.unreadable[g]
	case !o.share.Empty() && (p.store.backend == nil || o.parent != g):
		return errors.New("there is no replica of it, and no checkpoint")
	case !o.share.Empty() && (awaitsCheckpoint(p.present.root(g)) || p.store.hasObjects(g)):
		return errNoCheckpoint
	}
	return nil
}

// noteEmptied lists a group of which damage has left no stream.
func (p *Plan) noteEmptied(g uint32, o origin, m *stream.Machine) {
	if !p.truncated[g] || m.Streams() > 0 || m.Share().Empty() || o.replica != nil && !o.replica.disk.truncated[g] {
		return
	}
	p.damage = append(p.damage, fmt.Errorf("group %d: all of its streams: its last state before the damage has none", g))
	p.rootless = p.rootless || p.present.unreadable[g] != nil
}

// movedSlots returns the shares that the group has split off.
func (o *origin) movedSlots() ([]stream.MovedSlots, error) {
	switch {
	case o.replica != nil:
		return o.replica.Machine.MovedSlots(), nil
	case o.root == nil || o.root.Group != o.parent:
		return nil, nil
	}
	counters, err := countersOf(o.root)
	if err != nil {
		return nil, err
	}
	return counters.MovedSlots(), nil
}

// contains reports whether a share has all slots of another one.
func contains(whole, part slot.Share) bool {
	return !part.Empty() && whole.Parts <= part.Parts && whole.Has(part.Part*part.Groups+part.Root)
}

// loadGroup returns the state of a group, with the streams of its slots. It is for those that
// loadIntact leaves out.
func (p *Plan) loadGroup(ctx context.Context, g uint32, o origin) (m *stream.Machine, err error) {
	share := p.store.slots.At(g).Share
	switch {
	case o.replica != nil:
		m = o.replica.Machine
		if o.unsure {
			maps.Copy(p.unsure, o.replica.Last)
		}
		if err := p.dropNamesakes(ctx, g, o.replica); err != nil {
			return nil, err
		}
		m.Salvage(func(object uint64) bool {
			if err != nil {
				return false
			}
			var intact bool
			intact, err = p.objects.intact(ctx, coldobject.Of(g, object).Key())
			return !intact
		})
		if err != nil {
			return nil, err
		}
	case o.root == nil:
		m = stream.EmptyGroup(g, o.parent)
	default:
		root, losses, err := p.readable(ctx, o.root)
		if err != nil {
			return nil, err
		}
		o.root = root
		p.noteLosses(g, losses)
		return p.loadRoot(ctx, g, o)
	}
	m.Settle(share, p.store.movedSlots(g))
	if o.replica != nil {
		err = p.settleSalvaged(ctx, g, o.replica)
	}
	return m, err
}

// loadIntact loads the groups that come from undamaged roots, on all cores. The others are nil.
func (p *Plan) loadIntact(ctx context.Context, origins []origin) ([]*stream.Machine, error) {
	groups := make([]*stream.Machine, len(origins))
	return groups, eachGroup(len(origins), func(g int) (err error) {
		if origins[g].root != nil {
			groups[g], err = p.loadRoot(ctx, uint32(g), origins[g])
		}
		if manifest.IsLost(err) {
			return nil
		}
		return inPart(fmt.Sprint("group ", g), err)
	})
}

// loadRoot rebuilds a group from the root of its origin. It may be called concurrently.
func (p *Plan) loadRoot(ctx context.Context, g uint32, o origin) (*stream.Machine, error) {
	share := p.store.slots.At(g).Share
	m, err := p.store.rebuild(ctx, o.root, share, p.store.movedSlots(g))
	if err != nil || o.root.Group == g {
		return m, err
	}
	m, err = splitOff(m, g, o.share)
	if err != nil {
		return nil, err
	}
	m.Settle(share, p.store.movedSlots(g))
	return m, nil
}

// splitOff repeats a split on the parent's state from before it, and returns the child.
func splitOff(parent *stream.Machine, child uint32, share slot.Share) (*stream.Machine, error) {
	parent.Settle(share, nil)
	if r, _ := parent.Apply(&stream.Command{Op: stream.OpSplit, Group: child, AllSlots: true, Now: parent.Time()}, nil); r.Err != nil {
		return nil, r.Err
	}
	return parent.Child().Machine()
}

// rootsOf returns the roots that parts of a backup have, by group. A group without a part had no
// slots then.
func (s *source) rootsOf(parts []*manifest.BackupPart) []*manifest.Root {
	roots := make([]*manifest.Root, s.found)
	for _, part := range parts {
		roots = append(roots, make([]*manifest.Root, max(0, int(part.Root.Group)+1-len(roots)))...)
		roots[part.Root.Group] = &part.Root
	}
	for g, root := range roots {
		if root == nil {
			roots[g] = &manifest.Root{Group: uint32(g), Share: new(slot.Share)}
		}
	}
	return roots
}
