package rafttransport

import (
	"io"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"ursula/infra/rpc/rafttransport/message"
	"ursula/infra/rpc/transport"
	"ursula/infra/rpc/transport/wire"
)

// AppendEntries implements raft.Transport. It may send fewer entries than args has, or a lower
// commit index, and leaves in args what it sent: Raft goes on from there. All requests but
// heartbeats wait for a peer that is not connected.
func (g *Group) AppendEntries(_ raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if err := g.quitting(); err != nil {
		return err
	}
	if message.IsHeartbeat(args) {
		return g.sendHeartbeat(target, args, resp)
	}
	g.limit(args) // first, because a request may wait for long
	c, err := g.awaitConn(target, args.Term)
	if err != nil {
		return err
	}
	release, err := g.reserve(g.active, string(target), args)
	if err != nil {
		return err
	}
	defer release()
	began := time.Now()
	if err = g.exchange(c, message.KindAppendEntries, g.t.entryTimeout(), resp, func(h wire.Header) error { return g.sendEntries(c, h, args, g.active.Done()) }); err == nil {
		g.noteEntries(c, args, resp)
		g.noteAnswer(c.Peer().Node, time.Since(began))
	}
	return err
}

// RequestVote implements raft.Transport.
func (g *Group) RequestVote(_ raft.ServerID, target raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	g.term.Store(0)
	c, err := g.t.links.Conn(string(target))
	if err != nil {
		return err
	}
	if err = g.call(c, message.KindVote, transport.Urgent, args, resp); err == nil {
		g.noteVote(c, args, resp)
	}
	return err
}

// RequestPreVote implements raft.WithPreVote.
func (g *Group) RequestPreVote(_ raft.ServerID, target raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	g.term.Store(0)
	return g.callPeer(target, message.KindPreVote, args, resp)
}

// TimeoutNow implements raft.Transport. It does not wait for the response, which is empty: Raft
// rejects proposals during this call, even if it has lost and regained the leadership meanwhile.
func (g *Group) TimeoutNow(_ raft.ServerID, target raft.ServerAddress, args *raft.TimeoutNowRequest, _ *raft.TimeoutNowResponse) error {
	c, err := g.t.links.Conn(string(target))
	if err != nil {
		return err
	}
	return send(c, wire.Header{Kind: message.KindTimeoutNow, Channel: g.id}, transport.Urgent, args, nil)
}

// InstallSnapshot implements raft.Transport.
func (g *Group) InstallSnapshot(_ raft.ServerID, target raft.ServerAddress, args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	return g.sendSnapshot(string(target), args, resp, data)
}

// AppendEntriesPipeline implements raft.Transport.
func (g *Group) AppendEntriesPipeline(_ raft.ServerID, target raft.ServerAddress) (raft.AppendPipeline, error) {
	p, err := g.openPipeline(string(target), make(chan raft.AppendFuture, maxInflight))
	if err != nil {
		return nil, err
	}
	return p, nil
}

func (g *Group) callPeer(target raft.ServerAddress, k wire.Kind, args, resp any) error {
	c, err := g.t.links.Conn(string(target))
	if err != nil {
		return err
	}
	return g.call(c, k, transport.Urgent, args, resp)
}

// call sends a request and waits for the answer, an error, or the timeout.
func (g *Group) call(c *transport.Conn, k wire.Kind, m transport.Mode, args, resp any) error {
	return g.exchange(c, k, g.t.options.Timeout, resp, func(h wire.Header) error { return send(c, h, m, args, nil) })
}

// voteTimeouts is how many times Options.Timeout a vote may take. The voter syncs twice, and a
// group without it may have no leader.
const voteTimeouts = 6

// exchange is call with a function that sends the request. Quit ends the wait.
func (g *Group) exchange(c *transport.Conn, k wire.Kind, timeout time.Duration, resp any, request func(wire.Header) error) error {
	w := &call{from: []byte(c.Peer().Node), resp: resp, done: make(chan struct{})}
	if k == message.KindVote {
		timeout *= voteTimeouts
	}
	id, err := c.Expect(w, timeout)
	if err != nil {
		return err
	}
	if err := request(wire.Header{Kind: k, Channel: g.id, ID: id}); err != nil && c.Forget(id) {
		return err
	}
	select {
	case <-w.done:
	case <-g.active.Done():
		if c.Forget(id) {
			return lost(errNotAwaited)
		}
		<-w.done
	}
	return w.err
}

func send(c *transport.Conn, h wire.Header, m transport.Mode, msg any, stop <-chan struct{}) error {
	return c.Send(h, m, func(b []byte) ([]byte, error) { return message.Append(b, msg) }, stop)
}

// call is a transport.Waiter for one answer.
type call struct {
	from []byte        // node id of the peer
	resp any           // response struct
	err  error         // set before done is closed
	done chan struct{} // closed when there is an answer or an error
}

// Answered implements transport.Waiter.
func (w *call) Answered(m transport.Message) {
	w.err = decodeAnswer(m, w.from, w.resp)
	close(w.done)
}

// Lost implements transport.Waiter.
func (w *call) Lost(cause error) {
	w.err = lost(cause)
	close(w.done)
}

// decodeAnswer decodes a response. Only its header may have byte slices, because the body is not
// copied.
func decodeAnswer(m transport.Message, from []byte, resp any) error {
	if err := m.Err(string(from)); err != nil {
		return err
	}
	return message.Decode(m.Body(), from, resp)
}

// maxAppendBytes bounds the entries of one request, unless a single one is larger.
const maxAppendBytes = 1 << 20

// position is the place of an entry in a log.
type position struct{ term, index uint64 }

// before is the position before the entries of a request.
func before(r *raft.AppendEntriesRequest) position { return position{r.PrevLogTerm, r.PrevLogEntry} }

// last is the position of the last entry of a request. A follower that accepts the request has
// the leader's log up to there.
func last(r *raft.AppendEntriesRequest) position {
	if n := len(r.Entries); n > 0 {
		return position{r.Entries[n-1].Term, r.Entries[n-1].Index}
	}
	return before(r)
}

// limit shortens a request to the first entries that fit, and at least one. It also caps the commit
// index at the last of them: a follower commits all it has up to that index, and after that entry
// it may have entries of another leader.
func (g *Group) limit(args *raft.AppendEntriesRequest) {
	args.Entries = g.fitting(args.Entries)
	args.LeaderCommitIndex = min(args.LeaderCommitIndex, last(args).index)
}

// fitting returns the first entries that fit, without a reference to the others.
func (g *Group) fitting(entries []*raft.Log) []*raft.Log {
	n := 0
	for i, entry := range entries {
		n += g.source.size(entry)
		if n > maxAppendBytes && i > 0 {
			return slices.Clone(entries[:i])
		}
	}
	return entries
}

// connWaiters holds the newest AppendEntries request that waits for each disconnected peer. Raft
// backs off after a failed request, so requests wait instead of failing, and the peer gets its
// entries as soon as it reconnects.
type connWaiters struct {
	mu      sync.Mutex
	quit    bool
	waiting map[raft.ServerAddress]connWaiter
}

type connWaiter struct {
	term     uint64
	canceled chan struct{} // closed when a newer request waits, or after Quit
}

// begin replaces the peer's waiter. It returns false after Quit, or if a request of a later term is
// waiting.
func (a *connWaiters) begin(peer raft.ServerAddress, term uint64) (w connWaiter, ok bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	before, ok := a.waiting[peer]
	if a.quit || ok && before.term > term {
		return w, false
	}
	if ok {
		close(before.canceled)
	}
	if a.waiting == nil {
		a.waiting = make(map[raft.ServerAddress]connWaiter)
	}
	w = connWaiter{term, make(chan struct{})}
	a.waiting[peer] = w
	return w, true
}

func (a *connWaiters) end(peer raft.ServerAddress, w connWaiter) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.waiting[peer] == w {
		delete(a.waiting, peer)
	}
}

// awaitConn returns the connection for a leader's entries, once there is one.
func (g *Group) awaitConn(target raft.ServerAddress, term uint64) (*transport.Conn, error) {
	w, ok := g.connWaiters.begin(target, term)
	if !ok {
		return nil, unreachable(errNotAwaited)
	}
	defer g.connWaiters.end(target, w)
	return g.t.links.AwaitConn(string(target), w.canceled)
}

// Reaches reports whether a node is connected.
func (g *Group) Reaches(node string) bool { return g.t.links.Connected(node) }

// Quit fails all current and future requests of a leader, so that it loses contact with its
// followers. Call it before shutting down the group's Raft, which waits for its requests and, while
// it has contact with a quorum, for entries that can no longer be stored. It also ends the transfer
// of snapshots, in both directions.
func (g *Group) Quit() {
	g.quit()
	g.connWaiters.mu.Lock()
	g.connWaiters.quit = true
	for peer, w := range g.connWaiters.waiting {
		close(w.canceled)
		delete(g.connWaiters.waiting, peer)
	}
	g.connWaiters.mu.Unlock()
	for _, p := range g.openPipelines() {
		p.end(unreachable(errNotAwaited))
	}
}

// quitting is the error of a leader's request after Quit.
func (g *Group) quitting() error {
	g.connWaiters.mu.Lock()
	defer g.connWaiters.mu.Unlock()
	if g.connWaiters.quit {
		return unreachable(errNotAwaited)
	}
	return nil
}
