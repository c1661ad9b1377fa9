package rafttransport

import (
	"github.com/hashicorp/raft"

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
	if !g.give(given{conn: c, header: m.Header}, command) {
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
