package transport

import (
	"errors"
	"maps"
)

// SetPeers sets the ids of the peers and the addresses to dial. It skips this node itself.
// Connections with a peer that is gone or has another address end, and so do those that
// Admit no longer admits.
func (t *Transport) SetPeers(addresses map[string]string) {
	before, next := t.replacePeers(t.options.Identity().Node, addresses)
	for id, p := range before {
		if next[id] != p {
			p.close()
			t.inbound.drop(id)
		}
	}
	for id, p := range next {
		if before[id] != p {
			p.start()
		}
	}
	t.recheckAll()
	t.announce()
}

func (t *Transport) replacePeers(self string, addresses map[string]string) (before, next map[string]*peer) {
	t.mu.Lock()
	defer t.mu.Unlock()
	before, next = t.peers, map[string]*peer{}
	for id, address := range addresses {
		switch old := before[id]; {
		case id == self || t.closed:
		case old != nil && old.address == address:
			next[id] = old
		default:
			next[id] = t.newPeer(id, address)
		}
	}
	t.peers = next
	return before, next
}

func (t *Transport) peer(id string) (*peer, error) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if p := t.peers[id]; p != nil {
		return p, nil
	}
	if t.closed {
		return nil, unreachable(ErrClosed)
	}
	return nil, unreachable(errNoPeer)
}

var errNoPeer = errors.New("not a peer")

func (t *Transport) allPeers() map[string]*peer {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return maps.Clone(t.peers)
}

// Changed returns a channel that is closed when a connection to a peer comes up or goes down
// after this call, or an attempt to dial fails. Peers says which.
func (t *Transport) Changed() <-chan struct{} {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.changed
}

func (t *Transport) announce() {
	t.mu.Lock()
	defer t.mu.Unlock()
	close(t.changed)
	t.changed = make(chan struct{})
}
