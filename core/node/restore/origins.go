package restore

import (
	"context"
	"errors"
	"fmt"
	"maps"

	"ursula/core/cold/manifest"
	"ursula/core/stream"
	"ursula/core/stream/slot"
)

// origin is where the state of a group comes from: a survivor's replica, a root, or nowhere.
type origin struct {
	name    string // see Group.From
	replica *replica
	unsure  bool           // the replica's last command may not have been committed
	root    *manifest.Root // of the group, or of its parent from before the split
	share   slot.Share     // that the group claims
	parent  uint32         // of a group without a state
}

// choice is the origins of all groups.
type choice struct {
	origins       []origin // by group
	discardsStore bool     // the store's newest state is not continued
	term          uint64   // the newest that any replica knows
	incarnation   uint64   // likewise
}

// at returns the origin of a group, and adds the groups up to it.
func (c *choice) at(group uint32) *origin {
	for g := uint32(len(c.origins)); g <= group; g++ {
		c.origins = append(c.origins, origin{parent: g})
	}
	return &c.origins[group]
}

// choose finds the newest state of each group, and divides the slots among the groups.
func (p *Plan) choose(ctx context.Context) (*choice, error) {
	c, s, roots := new(choice), p.store, p.present.roots
	if p.options.Backup != "" {
		c.discardsStore, roots = true, s.roots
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
	return c, s.divideClaims(claims)
}

// chooseStateless settles the slots of the groups that have no state. One that was split off may be
// part of its parent's older root. Otherwise it is lost, unless it never had a checkpoint.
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
		if why := p.whyLost(g, o); why != nil && !backup {
			p.damage = append(p.damage, fmt.Errorf("group %d: all of its streams: %w", g, why))
			p.rootless = true
		}
		children, err := o.given()
		if err != nil {
			return fmt.Errorf("group %d: %w", g, err)
		}
		for _, given := range children {
			child, older := c.at(given.Group), p.present.root(g)
			if child.name != "" {
				continue
			}
			child.parent, child.share = g, given.Share
			if !backup && older.State != nil && contains(id.ShareOf(g, older.Share), given.Share) {
				child.name, child.root = TheStore, older
			}
		}
	}
	return nil
}

// whyLost returns nil if a group has a state, or is known to have had no streams in the store.
func (p *Plan) whyLost(g uint32, o *origin) error {
	switch {
	case o.name != "":
		return nil
	case p.present.unreadable[g] != nil:
		return p.present.unreadable[g]
	case !o.share.Empty() && (p.store.bucket == nil || o.parent != g):
		return errors.New("there is no replica of it, and no checkpoint")
	}
	return nil
}

// given returns the shares that the group has split off.
func (o *origin) given() ([]stream.Given, error) {
	switch {
	case o.replica != nil:
		return o.replica.Machine.Given(), nil
	case o.root == nil || o.root.Group != o.parent:
		return nil, nil
	}
	counters, err := countersOf(o.root)
	if err != nil {
		return nil, err
	}
	return counters.Given(), nil
}

// contains reports whether a share has all slots of another one.
func contains(whole, part slot.Share) bool {
	return !part.Empty() && whole.Parts <= part.Parts && whole.Has(part.Part*part.Groups+part.Root)
}

// loadGroup returns the state of a group, with the streams of its slots.
func (p *Plan) loadGroup(ctx context.Context, g uint32, o origin) (m *stream.Machine, err error) {
	share := p.store.slots.At(g).Share
	switch {
	case o.replica != nil:
		m = o.replica.Machine
		if o.unsure {
			maps.Copy(p.unsure, o.replica.Last)
		}
		m.Salvage(func(object uint64) bool { return p.objects.lost(g, object) })
	case o.root == nil:
		m = stream.EmptyGroup(g, o.parent)
	default:
		if m, err = p.loadRoot(ctx, o.root, share); err == nil && o.root.Group != g {
			m, err = splitOff(m, g, o.share)
		}
		if err != nil {
			return nil, err
		}
	}
	m.Settle(share, p.store.given(g))
	return m, nil
}

// loadRoot rebuilds what can be read of a root.
func (p *Plan) loadRoot(ctx context.Context, root *manifest.Root, share slot.Share) (*stream.Machine, error) {
	m, err := p.store.rebuild(ctx, root, share)
	if !isDamage(err) {
		return m, err
	}
	root, losses, err := readableParts(ctx, p.store.bucket, root)
	if err != nil {
		return nil, err
	}
	p.damage = append(p.damage, losses...)
	return p.store.rebuild(ctx, root, share)
}

// splitOff repeats a split on the parent's state from before it, and returns the child.
func splitOff(parent *stream.Machine, child uint32, share slot.Share) (*stream.Machine, error) {
	parent.Settle(share, nil)
	if r, _ := parent.Apply(&stream.Command{Op: stream.OpSplit, Group: child, All: true, Now: parent.Time()}, nil); r.Err != nil {
		return nil, r.Err
	}
	return parent.Half().Machine()
}
