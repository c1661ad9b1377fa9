package rafttransport

import (
	"errors"
	"time"

	"github.com/hashicorp/raft"

	"ursula/core/base/buggify"
	"ursula/infra/rpc/rafttransport/message"
	"ursula/infra/rpc/transport"
	"ursula/infra/rpc/transport/wire"
)

// receive hands a peer's request to its group. It runs on the goroutine that reads the
// connection.
func (t *Transport) receive(c *transport.Conn, m transport.Message) error {
	if m.Kind == message.KindHeartbeats {
		return t.receiveHeartbeats(c, m)
	}
	g, command := t.lookup(m.Channel), commandOf(m.Kind)
	if g == nil {
		return c.Refuse(m.Header, wire.Failed, errNoGroup.Error())
	}
	if command == nil {
		return c.Refuse(m.Header, wire.Failed, "unknown request")
	}
	if err := message.Decode(m.Own(), []byte(c.Peer().Node), command); err != nil {
		return err
	}
	if revise := g.revise.Load(); revise != nil {
		command = (*revise)(command)
	}
	if buggify.Fail("rafttransport: the queue has no room for a request") || !g.enqueue(pendingRPC{conn: c, header: m.Header, size: len(m.Body())}, command) {
		return c.Refuse(m.Header, wire.Busy, "")
	}
	return nil
}

// commandOf returns an empty request of a kind, nil for a kind that this build does not know.
func commandOf(k wire.Kind) any {
	switch k {
	case message.KindAppendEntries:
		return new(raft.AppendEntriesRequest)
	case message.KindVote:
		return new(raft.RequestVoteRequest)
	case message.KindPreVote:
		return new(raft.RequestPreVoteRequest)
	case message.KindTimeoutNow:
		return new(raft.TimeoutNowRequest)
	}
	return nil
}

// pendingRPC is a request that was passed to Raft's main loop and is not answered yet.
type pendingRPC struct {
	conn   *transport.Conn
	header wire.Header
	term   uint64 // term of an AppendEntries, else 0
	size   int    // size of a request with entries, else 0
}

// enqueue passes a request to Raft's main loop without blocking. It returns false if the queue or
// its memory is exhausted, or if the loop has been blocked for longer than the peers' timeout: each
// retry of their entries would then take more memory.
func (g *Group) enqueue(r pendingRPC, command any) bool {
	entries, ok := command.(*raft.AppendEntriesRequest)
	if ok {
		r.term = entries.Term
	}
	if !ok || len(entries.Entries) == 0 {
		r.size = 0
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	now := int64(time.Since(g.created))
	if len(g.pending) == 0 {
		g.waitingSince.Store(now)
	}
	if g.closed || len(g.pending) == cap(g.pending) || time.Duration(now-g.waitingSince.Load()) > g.t.options.Timeout {
		return false
	}
	memory := g.t.memory.received(r.size)
	if r.size > 0 && !memory.Take(r.size, 0) {
		return false
	}
	select {
	case g.consumer <- raft.RPC{Command: command, RespChan: g.responses}:
	default:
		memory.Release(r.size)
		return false
	}
	g.pending <- r
	return true
}

// answer sends the responses of Raft's main loop to the peers. One goroutine per group is enough,
// because the loop answers each request once, in order. The loop never blocks on g.responses, which
// has the capacity of g.pending.
func (g *Group) answer() {
	defer close(g.answered)
	for {
		select {
		case a := <-g.responses:
			g.waitingSince.Store(int64(time.Since(g.created)))
			buggify.Delay("rafttransport: between Raft's response and sending it")
			g.respond(<-g.pending, g.checked(a))
		case <-g.done:
			for len(g.pending) > 0 { // enqueue adds none to a closed group
				g.respond(<-g.pending, raft.RPCResponse{Error: raft.ErrRaftShutdown})
			}
			return
		}
	}
}

var errNoResponse = errors.New("no response")

// respond sends an answer. If it cannot, the connection has ended, and with it the peer's wait.
func (g *Group) respond(r pendingRPC, a raft.RPCResponse) {
	g.t.memory.received(r.size).Release(r.size)
	if a.Error == nil && a.Response == nil {
		a.Error = errNoResponse
	}
	if a.Error != nil {
		_ = r.conn.Send(r.header.Answer(wire.Failed), transport.Wait, transport.Text(a.Error.Error()), g.done)
		return
	}
	// Until the main loop becomes a candidate, heartbeats of this term change nothing on disk.
	switch answer := a.Response.(type) {
	case *raft.AppendEntriesResponse:
		if answer.Term == r.term {
			g.term.Store(answer.Term)
		}
	case *raft.RequestVoteResponse:
		if answer.Granted {
			g.term.Store(answer.Term)
		}
	}
	mode := transport.Wait
	if r.size > 0 {
		mode |= transport.Compressed
	}
	_ = send(r.conn, r.header.Answer(0), mode, a.Response, g.done)
}
