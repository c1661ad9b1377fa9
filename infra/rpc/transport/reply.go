package transport

import (
	"errors"

	"ursula/infra/rpc/transport/wire"
)

// Reply answers one call that a Later has taken. Its methods do not block.
type Reply struct {
	server *callServer
	header wire.Header // of the call
	size   int         // of its payload
}

// Answer queues the answer, for Send to write. Call it once. An answer without room waits in a
// goroutine, and its call counts until then: a peer that takes no answers can have no more
// calls under way.
func (r *Reply) Answer(answer []byte) {
	if len(answer) <= wire.MaxBody {
		_, err := r.server.c.queueParts(r.header.Answer(0), 0, [][]byte{answer}, nil)
		if !errors.Is(err, errFull) {
			r.server.end(r.header, r.size)
			return
		}
	}
	go func() {
		defer r.server.end(r.header, r.size)
		r.server.answer(r.header, answer, nil)
	}()
}

// Send writes all answers that are queued on the call's connection.
func (r *Reply) Send() {
	if c := r.server.c; c.out.waits() {
		c.flush(true)
	}
}
