package server

import (
	"errors"
	"maps"
	"slices"

	"ursula/control/membership"
	"ursula/control/placement"
	"ursula/core/stream"
)

// traits are what this node says of itself in the member list.
func (c *cluster) traits() membership.Traits {
	t := membership.Traits{Zone: c.config.Zone, Replicas: c.config.Replicas, Splits: true, Extensions: true, Settings: true, Level: stream.Level}
	if c.store.Shared() && (c.stores == nil || c.stores.moved()) { // until then it has objects that no other member has
		t.Store = c.store.URL
	}
	return t
}

// level returns the highest stream.Level that all members know.
func (c *cluster) level() uint64 { return c.versions().CommonLevel() }

// configurable reports whether all members know settings of buckets.
func (c *cluster) configurable() bool { return c.versions().Configurable() }

// versions is the member list for questions about what all members know. The founders do not wait for the first one.
func (c *cluster) versions() membership.List {
	if l := c.members.List(); l.Version > 0 {
		return l
	}
	return c.first()
}

var errNeedsStore = errors.New("cluster: not every member has every group, so all members must put cold objects into the same store: " +
	"start this node with the --cold of the others")

// checkStore refuses to keep cold objects on the disk of a node if other members, which have no replica of the group,
// could need them.
func (c *cluster) checkStore() error {
	if c.store.Shared() || c.members.Placement().Everywhere(c.members.List().Settled()) {
		return nil
	}
	return errNeedsStore
}

// whereabouts say where groups are. They are asked for with each commit.
type whereabouts struct {
	placement placement.Placement
	everyone  []string // the nodes that have each group if the placement does not say
}

// locate takes over what is known now.
func (c *cluster) locate() {
	l := c.members.List()
	w := whereabouts{placement: c.members.Placement(), everyone: c.others(slices.Collect(maps.Keys(c.addresses(l))))}
	if self, _ := l.Find(c.config.NodeID); self.State != membership.Joining || !l.Spread() { // else it gets its share as soon as there is a placement
		w.everyone = append(w.everyone, c.config.NodeID)
	}
	c.where.Store(&w)
}

// replicas implements node.Cluster's Replicas.
func (c *cluster) replicas(group uint32) []string {
	w := c.where.Load()
	return w.placement.Of(group, w.everyone)
}

// firstVoters returns node.Cluster's Founders. The placement may have changed since the cluster began.
func (c *cluster) firstVoters() func(group uint32) []string {
	id := c.directory.Identity()
	if len(id.Founders) == 0 {
		return func(uint32) []string { return nil }
	}
	first := placement.Founded(c.members.Founders(), id.Groups)
	return func(group uint32) []string { return first.Of(group, id.Founders) }
}

// placed follows the placement.
func (c *cluster) placed(placement.Placement) {
	c.locate()
	if k := c.reconciler.Load(); k != nil {
		k.Wake()
	}
}

// others are some nodes without this one.
func (c *cluster) others(ids []string) []string {
	return slices.DeleteFunc(slices.Clone(ids), func(id string) bool { return id == c.config.NodeID })
}
