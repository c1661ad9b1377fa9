package sim

import (
	"encoding/binary"
	"net/netip"

	raftmessage "ursula/infra/rpc/rafttransport/message"
	"ursula/infra/rpc/transport/wire"
)

// sent checks the terms in a frame that a server sends. See docs/internals/formats/transport.md.
// The term of a pre-vote is only a proposal.
func (w *watch) sent(from netip.Addr, h wire.Header, body []byte) {
	if h.Flags&(wire.Failed|wire.Busy) != 0 {
		return
	}
	number := func() uint64 {
		value, n := binary.Uvarint(body)
		body = body[n:]
		return value
	}
	switch h.Kind {
	case raftmessage.KindAppendEntries, raftmessage.KindVote:
		body = body[1:] // the version
		w.sentTerm(from, h.Channel, number(), h.Kind == raftmessage.KindAppendEntries)
	case raftmessage.KindAppendEntries.Answer(), raftmessage.KindVote.Answer():
		body = body[2:] // the version and the bits
		w.sentTerm(from, h.Channel, number(), false)
	case raftmessage.KindHeartbeats:
		for range number() {
			group := number()
			w.sentTerm(from, uint32(group), number(), true)
		}
	}
}

// sentTerm checks that a process sends no term below one that an earlier process has sent. Within a
// process, the goroutines of an old term may still send after a new one has begun.
func (w *watch) sentTerm(from netip.Addr, group uint32, term uint64, asLeader bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	m := w.machines[from]
	g := m.stored(group)
	if term < g.sentBefore {
		w.failf("%s sends term %d of group %d, and sent term %d before its restart", m.server, term, group, g.sentBefore)
	}
	if term > g.sent {
		g.sent = term
		w.cluster.Count(watchedFrames, 1)
	}
	if asLeader {
		w.leads(m, group, term)
	}
}
