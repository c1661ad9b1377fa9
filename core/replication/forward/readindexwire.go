package forward

import (
	"encoding/binary"

	"ursula/core/replication/group"
)

// request is a read-index request about a group. term is the newest term that the sender knows of:
// the sender has voted in no later one.
type request struct {
	group uint32
	term  uint64
}

const requestBytes = 12

func decodeRequest(b []byte) request {
	return request{group: binary.LittleEndian.Uint32(b), term: binary.LittleEndian.Uint64(b[4:])}
}

// response is what a node says of a group. The zero response says nothing.
type response struct {
	agrees bool // the node knows of no later term than the request's
	leads  bool // it leads; at covers all that was acknowledged before the request
	at     group.Position
	clock  int64 // Unix milliseconds
}

// responseBytes is a byte of flags, a position and a clock.
const responseBytes = 1 + positionBytes + 8

const (
	flagAgrees = 1 << iota
	flagLeads
)

func (a response) encode(b []byte) {
	b[0] = 0
	if a.agrees {
		b[0] |= flagAgrees
	}
	if a.leads {
		b[0] |= flagLeads
	}
	appendPosition(b[:1], a.at)
	binary.LittleEndian.PutUint64(b[1+positionBytes:], uint64(a.clock))
}

func decodeResponse(b []byte) response {
	return response{
		agrees: b[0]&flagAgrees != 0, leads: b[0]&flagLeads != 0,
		at: decodePosition(b[1:]), clock: int64(binary.LittleEndian.Uint64(b[1+positionBytes:])),
	}
}
