package rafttransport

import (
	"sync"

	"github.com/hashicorp/raft"

	"ursula/infra/rpc/transport"
)

// absent holds the requests for entries that wait for a peer to connect: for each peer one,
// the newest.
//
// After a request that failed, Raft pauses for up to ten seconds, and nothing ends the pause.
// So a request does not fail because the peer is not connected. It waits, and the peer gets
// its entries as soon as it is back.
type absent struct {
	mu      sync.Mutex
	quit    bool
	waiting map[raft.ServerAddress]waiting
}

type waiting struct {
	term uint64
	over chan struct{} // closed when a newer request waits, or after Quit
}

// begin returns false if the request need not wait, because that of a later term does.
func (a *absent) begin(peer raft.ServerAddress, term uint64) (w waiting, ok bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	before, ok := a.waiting[peer]
	if a.quit || ok && before.term > term {
		return w, false
	}
	if ok {
		close(before.over)
	}
	if a.waiting == nil {
		a.waiting = make(map[raft.ServerAddress]waiting)
	}
	w = waiting{term, make(chan struct{})}
	a.waiting[peer] = w
	return w, true
}

func (a *absent) end(peer raft.ServerAddress, w waiting) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.waiting[peer] == w {
		delete(a.waiting, peer)
	}
}

// awaitConn returns the connection for a leader's entries, once there is one.
func (g *Group) awaitConn(target raft.ServerAddress, term uint64) (*transport.Conn, error) {
	w, ok := g.absent.begin(target, term)
	if !ok {
		return nil, unreachable(errNotAwaited)
	}
	defer g.absent.end(target, w)
	return g.t.links.AwaitConn(string(target), w.over)
}

// Reaches reports whether a node is connected.
func (g *Group) Reaches(node string) bool { return g.t.links.Connected(node) }

// Quit makes the requests of a leader fail at once, those under way included, so that it hears
// from nobody. Call it before the group's Raft is shut down: that waits for its requests, and
// as long as it hears from a majority, for entries that nobody can store.
func (g *Group) Quit() {
	g.absent.mu.Lock()
	g.absent.quit = true
	for peer, w := range g.absent.waiting {
		close(w.over)
		delete(g.absent.waiting, peer)
	}
	g.absent.mu.Unlock()
	for _, p := range g.leadingPipelines() {
		p.end(unreachable(errNotAwaited))
	}
}

// quitting is the error of a leader's request after Quit.
func (g *Group) quitting() error {
	g.absent.mu.Lock()
	defer g.absent.mu.Unlock()
	if g.absent.quit {
		return unreachable(errNotAwaited)
	}
	return nil
}
