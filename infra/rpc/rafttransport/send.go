package rafttransport

import (
	"io"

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
	limit(args) // first, because a request may wait for long
	c, err := g.awaitConn(target, args.Term)
	if err != nil {
		return err
	}
	if err = g.call(c, message.KindAppendEntries, transport.Ordered|transport.Wait, args, resp); err == nil {
		g.noteEntries(c, args, resp)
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

// TimeoutNow implements raft.Transport. It does not wait for the answer, which says nothing:
// Raft takes no proposals for as long as this call lasts, even when it has lost the leadership
// meanwhile and won it back.
func (g *Group) TimeoutNow(_ raft.ServerID, target raft.ServerAddress, args *raft.TimeoutNowRequest, _ *raft.TimeoutNowResponse) error {
	c, err := g.t.links.Conn(string(target))
	if err != nil {
		return err
	}
	return send(c, wire.Header{Kind: message.KindTimeoutNow, Channel: g.id}, transport.Urgent, args, nil)
}

// InstallSnapshot implements raft.Transport.
func (g *Group) InstallSnapshot(_ raft.ServerID, target raft.ServerAddress, args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	return g.t.sendSnapshot(string(target), g.id, args, resp, data)
}

// AppendEntriesPipeline implements raft.Transport.
func (g *Group) AppendEntriesPipeline(_ raft.ServerID, target raft.ServerAddress) (raft.AppendPipeline, error) {
	c, err := g.t.links.Conn(string(target))
	if err != nil {
		return nil, err
	}
	p := newPipeline(g, c)
	if err := g.quitting(); err != nil { // after newPipeline, so that Quit misses no pipeline
		p.end(err)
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
	w := &call{from: []byte(c.Peer().Node), resp: resp, done: make(chan struct{})}
	id, err := c.Expect(w, g.t.options.Timeout)
	if err != nil {
		return err
	}
	if err := send(c, wire.Header{Kind: k, Channel: g.id, ID: id}, m, args, nil); err != nil && c.Forget(id) {
		return err
	}
	<-w.done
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

// decodeAnswer decodes a response without byte slices beside its header's.
func decodeAnswer(m transport.Message, from []byte, resp any) error {
	if err := m.Err(string(from)); err != nil {
		return err
	}
	return message.Decode(m.Body(), from, resp)
}
