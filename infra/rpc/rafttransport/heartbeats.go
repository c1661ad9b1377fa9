package rafttransport

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"ursula/infra/rpc/rafttransport/message"
	"ursula/infra/rpc/transport"
	"ursula/infra/rpc/transport/wire"
)

// heartbeatPeriod is the interval at which heartbeats are sent, to all peers at once. It roughly
// equals Raft's shortest heartbeat interval.
const heartbeatPeriod = 250 * time.Millisecond

// heartbeats batches the heartbeats of all groups to a peer into one message per heartbeatPeriod.
//
// Invariant: a heartbeat is answered only by a message that was sent after the heartbeat was
// queued. So the response proves as recent a contact as it would without batching.
type heartbeats struct {
	mu         sync.Mutex
	collecting map[*transport.Conn]*round
}

// round is the heartbeats that share a message. It is a transport.Waiter.
type round struct {
	from      string         // node id of the peer
	header    raft.RPCHeader // header of the peer's responses
	sent      message.Heartbeats
	confirmed message.Confirmations
	err       error
	done      chan struct{} // closed when confirmed or err is set
}

// sendHeartbeat sends a heartbeat in a batch. If the follower does not confirm it, it is resent as
// a separate request, which the follower's main loop handles.
func (g *Group) sendHeartbeat(target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	c, err := g.t.links.Conn(string(target))
	if err != nil {
		return err
	}
	r, i := g.t.join(c, message.GroupTerm{Group: g.id, Term: args.Term})
	<-r.done
	if r.err != nil {
		return r.err
	}
	if r.confirmed.Has(i) {
		*resp = raft.AppendEntriesResponse{RPCHeader: r.header, Term: args.Term, Success: true}
		return nil
	}
	g.forgetAccepted(r.from)
	return g.call(c, message.KindAppendEntries, transport.Urgent, args, resp)
}

func header(node string) raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(node), Addr: []byte(node)}
}

// join adds a heartbeat to the connection's open round, and returns the round and the heartbeat's
// index in it.
func (t *Transport) join(c *transport.Conn, h message.GroupTerm) (r *round, i int) {
	t.heartbeats.mu.Lock()
	defer t.heartbeats.mu.Unlock()
	r = t.heartbeats.collecting[c]
	if r == nil || len(r.sent) == message.MaxHeartbeats {
		r = &round{from: c.Peer().Node, header: header(c.Peer().Node), done: make(chan struct{})}
		t.heartbeats.collecting[c] = r
		wait := heartbeatPeriod - time.Duration(time.Now().UnixNano())%heartbeatPeriod
		time.AfterFunc(wait, func() { t.sendRound(c, r) })
	}
	r.sent = append(r.sent, h)
	return r, len(r.sent) - 1
}

func (t *Transport) sendRound(c *transport.Conn, r *round) {
	t.heartbeats.close(c, r)
	id, err := c.Expect(r, t.options.Timeout)
	if err != nil {
		r.finish(err)
		return
	}
	h := wire.Header{Kind: message.KindHeartbeats, ID: id}
	if err := send(c, h, transport.Urgent, &r.sent, nil); err != nil && c.Forget(id) {
		r.finish(err)
	}
}

// close stops further heartbeats from joining r.
func (h *heartbeats) close(c *transport.Conn, r *round) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.collecting[c] == r {
		delete(h.collecting, c)
	}
}

func (r *round) finish(err error) {
	r.err = err
	close(r.done)
}

// Answered implements transport.Waiter.
func (r *round) Answered(m transport.Message) {
	err := decodeAnswer(m, []byte(r.from), &r.confirmed)
	r.confirmed = slices.Clone(r.confirmed)
	if want := len(message.NewConfirmations(len(r.sent))); err == nil && len(r.confirmed) != want {
		err = fmt.Errorf("%w: answer of %d bytes to %d heartbeats", wire.ErrMalformed, len(r.confirmed), len(r.sent))
	}
	r.finish(err)
}

// Lost implements transport.Waiter.
func (r *round) Lost(cause error) { r.finish(lost(cause)) }

// receiveHeartbeats gives each heartbeat of a message to its group, and confirms those that the
// groups accept at once.
func (t *Transport) receiveHeartbeats(c *transport.Conn, m transport.Message) error {
	var all message.Heartbeats
	if err := message.Decode(m.Body(), nil, &all); err != nil {
		return err
	}
	request, answer := raft.AppendEntriesRequest{RPCHeader: header(c.Peer().Node)}, make(chan raft.RPCResponse, 1)
	confirmed := message.NewConfirmations(len(all))
	for i, h := range all {
		request.Term = h.Term
		if g := t.lookup(h.Group); g != nil && g.accepts(&request, answer) {
			confirmed.Set(i)
		}
	}
	return c.Answer(m.Answer(0), func(b []byte) ([]byte, error) { return message.Append(b, &confirmed) })
}

// accepts lets Raft note a heartbeat, if that changes nothing but the time of the last contact.
// A heartbeat of another term, or to a candidate, writes to the stable store, for which the
// reader of a connection must not wait.
func (g *Group) accepts(r *raft.AppendEntriesRequest, answer chan raft.RPCResponse) bool {
	handle := g.heartbeat.Load()
	if handle == nil || g.term.Load() != r.Term {
		return false
	}
	(*handle)(raft.RPC{Command: r, RespChan: answer})
	select {
	case a := <-answer:
		response, _ := a.Response.(*raft.AppendEntriesResponse)
		return a.Error == nil && response != nil && response.Success && response.Term == r.Term
	default: // Raft has been shut down
		return false
	}
}
