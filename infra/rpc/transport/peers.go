package transport

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"

	"ursula/core/base/stats"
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
	t.notifyChanged()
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
			next[id] = t.newPeer(id, address, IsEdge(self))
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

func (t *Transport) notifyChanged() {
	t.mu.Lock()
	defer t.mu.Unlock()
	close(t.changed)
	t.changed = make(chan struct{})
}

// peer is a node at one address, to which this node sends requests.
type peer struct {
	t       *Transport
	id      string
	address string
	ofEdge  bool // this server is an edge, which never dials the class log
	log     *link[*Conn]
	call    *link[*Conn]
	bulk    *link[*session]
	calls   CallStatus

	ctx    context.Context
	cancel context.CancelFunc
	done   sync.WaitGroup
}

func (t *Transport) newPeer(id, address string, ofEdge bool) *peer {
	p := &peer{t: t, id: id, address: address, ofEdge: ofEdge}
	p.ctx, p.cancel = context.WithCancel(t.ctx)
	p.log = newLink(t, p.dialConn(ClassLog))
	p.call = newLink(t, p.dialConn(ClassCall))
	p.bulk = newLink(t, p.dialSession)
	return p
}

func (p *peer) start() {
	if !p.ofEdge {
		p.done.Go(func() { p.log.run(p.ctx, p.reporter(ClassLog)) })
	}
	p.done.Go(func() { p.call.run(p.ctx, p.reporter(ClassCall)) })
	p.done.Go(func() { p.bulk.run(p.ctx, p.reporter(ClassBulk)) })
}

// close ends all connections and waits for their goroutines.
func (p *peer) close() {
	p.cancel()
	p.log.close()
	p.call.close()
	p.bulk.close()
	p.done.Wait()
}

func (p *peer) redial() {
	p.log.redial()
	p.call.redial()
	p.bulk.redial()
}

func (p *peer) dialConn(class Class) func(context.Context, *traffic) (*Conn, error) {
	return func(ctx context.Context, count *traffic) (*Conn, error) {
		o, err := p.t.open(ctx, p.address, p.id, class, count)
		if err != nil {
			return nil, err
		}
		c := newConn(o, p.t.tick(), p.t.options.ShortOfCPU)
		c.secret = p.t.options.Secret
		return c, nil
	}
}

func (p *peer) dialSession(ctx context.Context, count *traffic) (*session, error) {
	o, err := p.t.open(ctx, p.address, p.id, ClassBulk, count)
	if err != nil {
		return nil, err
	}
	return p.t.newSession(o), nil
}

// reporter returns a function that logs connection errors, without consecutive duplicates.
func (p *peer) reporter(class Class) func(error) {
	var last string
	return func(err error) {
		if text := err.Error(); text != last {
			last = text
			p.t.options.Logger.Warn("no connection to a peer", "node", p.id, "address", p.address, "class", class, "error", err)
		}
	}
}

// PeerStatus is the state of a peer.
type PeerStatus struct {
	ID      string
	Address string
	// Links are the connections for this node's requests to the peer, by class; an edge has none of
	// ClassLog.
	Links []LinkStatus
	Calls CallStatus
}

// LinkStatus is the state of the connection of one class.
type LinkStatus struct {
	Class     Class
	Connected bool
	LastError error  // why it is not connected
	BytesIn   uint64 // bytes received over all connections so far
	BytesOut  uint64
}

// CallStatus counts the calls to a peer since SetPeers has named it.
type CallStatus struct {
	Ended   stats.Counter
	Failed  stats.Counter // ended calls with no answer, or with an error as the answer
	Pending stats.Counter // calls in progress
}

// Peers returns the state of all peers, sorted by id.
func (t *Transport) Peers() []PeerStatus {
	var list []PeerStatus
	for _, p := range t.allPeers() {
		links := []LinkStatus{p.log.status(ClassLog), p.call.status(ClassCall), p.bulk.status(ClassBulk)}
		if p.ofEdge {
			links = links[1:]
		}
		list = append(list, PeerStatus{ID: p.id, Address: p.address, Calls: stats.Snapshot(&p.calls), Links: links})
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
	_, up, _, err := l.state()
	return LinkStatus{
		Class: class, Connected: up, LastError: err,
		BytesIn: l.traffic.in.Load(), BytesOut: l.traffic.out.Load(),
	}
}

func (c *CallStatus) begin() { c.Pending.Add(1) }

func (c *CallStatus) end(err error) {
	c.Pending.Add(-1)
	c.Ended.Add(1)
	if err != nil {
		c.Failed.Add(1)
	}
}
