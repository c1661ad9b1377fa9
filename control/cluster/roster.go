package cluster

import (
	"log/slog"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"ursula/control/membership"
	"ursula/control/membership/memberlist"
	"ursula/control/placement"
	"ursula/core/node/datadir"
)

// Roster answers who the members are and which of them have a group, also while a new cluster has
// no member list or placement yet. It is safe for concurrent use.
type Roster struct {
	*memberlist.Store

	directory *datadir.Directory
	self      string
	peers     map[string]string // configured addresses by id
	log       *slog.Logger
	where     atomic.Pointer[location]
}

// location is computed when membership changes, because every commit reads it.
type location struct {
	placement placement.Placement
	everyone  []string // the nodes that have a group if the placement does not say
}

// openRoster reads the stored member list. It calls changed after each newer member list, and
// placed after each newer placement.
func openRoster(o Options, changed func(membership.List), placed func()) (_ *Roster, err error) {
	r := &Roster{directory: o.Directory, self: o.Directory.Identity().NodeID, peers: o.Peers, log: o.Log}
	r.Store, err = memberlist.Open(o.Directory, func(l membership.List) {
		r.updateLocation()
		changed(l)
	}, func(placement.Placement) {
		r.updateLocation()
		placed()
	})
	return r, err
}

// addresses returns those of the other members by id: from the list, or as configured if there is
// none.
func (r *Roster) addresses(l membership.List) map[string]string {
	addresses := maps.Clone(r.peers)
	if l.Version > 0 {
		addresses = l.Addresses()
	}
	delete(addresses, r.self)
	return addresses
}

func (r *Roster) updateLocation() {
	l := r.List()
	w := location{placement: r.Placement(), everyone: slices.Collect(maps.Keys(r.addresses(l)))}
	// A node that joins a cluster with spread groups waits for the placement to give it its share.
	if self, _ := l.Find(r.self); self.State != membership.Joining || !l.Spread() {
		w.everyone = append(w.everyone, r.self)
	}
	r.where.Store(&w)
}

// Replicas returns the members that should have a replica of a group. The caller must not change
// the slice.
func (r *Roster) Replicas(group uint32) []string {
	w := r.where.Load()
	return w.placement.Of(group, w.everyone)
}

// initialVoters returns the initial voters of each group, whatever the placement has become since.
func (r *Roster) initialVoters() func(group uint32) []string {
	id := r.directory.Identity()
	if len(id.InitialMembers) == 0 {
		return func(uint32) []string { return nil }
	}
	first := placement.Initial(r.InitialMembers(), id.Groups)
	return func(group uint32) []string { return first.Of(group, id.InitialMembers) }
}

// initialList returns the cluster's initial member list. It has version 0 on a node that joined
// later.
func (r *Roster) initialList() membership.List {
	initialMembers := r.InitialMembers()
	if len(initialMembers) == 0 {
		return membership.List{}
	}
	id := r.directory.Identity()
	l, err := membership.First(id.Cluster, id.Groups, initialMembers, time.Now())
	if err != nil {
		// membership.Decide has validated the initial members.
		r.log.Error("cluster: first member list", "error", err)
	}
	return l.Invite(listed(r.peers), time.Now())
}

func listed(addresses map[string]string) (peers []membership.Peer) {
	for id, address := range addresses {
		peers = append(peers, membership.Peer{ID: id, Address: address})
	}
	return peers
}

// listOrInitial returns the member list or, until one is committed, the initial one. So the initial
// members know at once which features all of them support.
func (r *Roster) listOrInitial() membership.List {
	if l := r.List(); l.Version > 0 {
		return l
	}
	return r.initialList()
}
