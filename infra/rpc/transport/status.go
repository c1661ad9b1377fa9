package transport

import (
	"cmp"
	"maps"
	"slices"
	"sync/atomic"
)

// PeerStatus is the state of a peer.
type PeerStatus struct {
	ID      string
	Address string
	Links   []LinkStatus // of this node's requests to the peer, by class
	Calls   CallStatus
}

// LinkStatus is the state of the connection of one class.
type LinkStatus struct {
	Class     Class
	Connected bool
	LastError error  // why it is not connected
	BytesIn   uint64 // over all connections so far
	BytesOut  uint64
}

// CallStatus counts the calls to a peer since SetPeers has named it.
type CallStatus struct {
	Ended   uint64
	Failed  uint64 // of these: there was no answer, or the answer was an error
	Pending int64  // under way now
}

// Peers returns the state of all peers, sorted by id.
func (t *Transport) Peers() []PeerStatus {
	var list []PeerStatus
	for _, p := range t.allPeers() {
		list = append(list, PeerStatus{ID: p.id, Address: p.address, Calls: p.calls.status(), Links: []LinkStatus{
			p.log.status(ClassLog), p.call.status(ClassCall), p.bulk.status(ClassBulk),
		}})
	}
	slices.SortFunc(list, func(a, b PeerStatus) int { return cmp.Compare(a.ID, b.ID) })
	return list
}

// PeerIDs returns the sorted ids of all peers.
func (t *Transport) PeerIDs() []string { return slices.Sorted(maps.Keys(t.allPeers())) }

// Callable reports whether a call to a peer need not wait for a connection.
func (t *Transport) Callable(id string) bool {
	p, err := t.peer(id)
	return err == nil && p.call.status(ClassCall).Connected
}

func (l *link[C]) status(class Class) LinkStatus {
	_, up, _, err := l.look()
	return LinkStatus{
		Class: class, Connected: up, LastError: err,
		BytesIn: l.traffic.in.Load(), BytesOut: l.traffic.out.Load(),
	}
}

type callCounts struct {
	ended, failed atomic.Uint64
	pending       atomic.Int64
}

func (c *callCounts) begin() { c.pending.Add(1) }

func (c *callCounts) end(err error) {
	c.pending.Add(-1)
	c.ended.Add(1)
	if err != nil {
		c.failed.Add(1)
	}
}

func (c *callCounts) status() CallStatus {
	return CallStatus{Ended: c.ended.Load(), Failed: c.failed.Load(), Pending: c.pending.Load()}
}
