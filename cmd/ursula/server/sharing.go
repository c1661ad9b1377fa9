package server

import (
	"context"
	"iter"
	"strings"

	"ursula/control/placement/place"
	"ursula/core/node"
	"ursula/core/objstore"
	"ursula/core/objstore/peerstore"
)

// Members may put cold objects into one store that they share, or onto their own disks. While
// the cluster moves from one to the other some do this and some do that. Then a member in S3
// counts what is there as its own copy, takes copies from the others like any member, and
// serves the others, who may not know the store. So every member can read every object, and
// each is as safe as before. Once all members share a store, and it has everything, they have
// nothing to bring each other.

// shares says that all members share a store that has every object. Members that do not
// answer do not count: the store has what this node's state names, and who adds to it answers.
func (c *member) shares() bool {
	if !c.store.Shared() || !c.stores.moved() {
		return false
	}
	members := c.seen()
	for _, m := range members {
		if m.ID != c.config.NodeID && m.Reachable && (m.Cold.Store != c.store.URL || m.Cold.Moving) {
			return false
		}
	}
	return len(members) > 0
}

// abandoned says that no member needs a store that they shared: each uses another one, or has
// all objects on its own disk.
func (c *member) abandoned(url string) bool {
	members := c.seen()
	for _, m := range members {
		onDisk := m.Cold.Store == ""
		if !m.Reachable || strings.TrimSuffix(m.Cold.Store, "/") == strings.TrimSuffix(url, "/") || onDisk && m.Cold != (place.Cold{}) {
			return false
		}
	}
	return len(members) > 0
}

// seen are the members as of the last round of reports, none before the first.
func (c *member) seen() []place.MemberStatus {
	if k := c.Reconciler(); k != nil {
		return k.Status().Members
	}
	return nil
}

// idle says that the mirror has nothing to do, as far as it is known yet.
func (c *member) idle() bool { return c.store.Shared() && (len(c.seen()) == 0 || c.shares()) }

// wake has the mirror look at everything when it was idle and is not any more.
func (c *member) wake(m *peerstore.Mirror) {
	if idle := c.idle(); c.objects.idle.Swap(idle) && !idle {
		for _, prefix := range c.node.Prefixes() {
			m.Kick(prefix)
		}
	}
}

// mirrored is what the state says to the mirror.
type mirrored struct {
	*node.Node
	cluster *member
}

// Prefixes implements peerstore.Catalog. A new mirror counts all groups.
func (m mirrored) Prefixes() []string {
	if m.cluster.objects.mirror.Load() != nil && m.cluster.idle() {
		return nil
	}
	return m.Node.Prefixes()
}

// ownCopies is where this member's copies are: in the store that it uses, and not in one that
// it leaves.
func (c *member) ownCopies() objstore.Store {
	switch {
	case c.store.Shared():
		return unlisted{c.objects.local}
	case c.stores.leavesShared():
		return c.stores.present
	}
	return c.objects.local
}

// unlisted is a store that members share, as the mirror sees it. The mirror deletes objects that
// the state has forgotten, which is right only for a member's own disk: a root or a named backup
// in a shared store may still need them.
type unlisted struct{ objstore.Store }

// List implements objstore.Store.
func (unlisted) List(context.Context, string) iter.Seq2[objstore.Object, error] {
	return func(func(objstore.Object, error) bool) {}
}

// Delete implements objstore.Store. It does nothing, because a leader that does not use the store
// forgets objects without regard to its manifest. The next leader that does collects them as orphans.
func (unlisted) Delete(context.Context, string) error { return nil }

// pushed is a store that members share, as the others see it who push copies to this one.
type pushed struct{ objstore.Store }

// Put implements objstore.Store. An object that is there needs no second request to write it.
func (p pushed) Put(ctx context.Context, key string, parts ...[]byte) error {
	if _, err := p.Stat(ctx, key); err == nil {
		return nil
	}
	return p.Store.Put(ctx, key, parts...)
}

// Delete implements objstore.Store. A leader that does not use the store does not know its
// manifest, which may need the object. The next one that does cleans up.
func (pushed) Delete(context.Context, string) error { return nil }
