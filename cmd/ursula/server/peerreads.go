package server

import (
	"ursula/control/placement/place"
	"ursula/core/objstore"
	"ursula/core/objstore/fallback"
	"ursula/core/objstore/peerstore"
)

// withPeerReads lets a member whose shared store fails read cold objects through the others.
// What it serves to them must not be wrapped like this, or requests could circle.
func (c *member) withPeerReads(local objstore.Store) objstore.Store {
	if !c.store.Shared() || c.monitor.store == nil {
		return local
	}
	peers := peerstore.New(peerstore.Options{
		Local: noObjects{}, Remote: c.objects.client, Peers: func(string) []string { return c.storeReaders() }, Logger: c.log,
	})
	return &fallback.Store{Copies: uncached{local}, Peers: peers, Usable: func() bool {
		return c.monitor.store.Status().Failure != nil && len(c.storeReaders()) > 0
	}}
}

// storeReaders names the other members that use the same store and report no failure of it.
func (c *member) storeReaders() (ids []string) {
	for _, m := range c.seen() {
		if m.ID != c.config.NodeID && m.Reachable && m.Cold.Store == c.store.URL && m.Health.Store != place.StoreFailing {
			ids = append(ids, m.ID)
		}
	}
	return ids
}
