package transport

import (
	"bytes"
	"fmt"

	"ursula/infra/rpc/transport/wire"
)

// Message is a whole request or answer. Its body is the reader's buffer, which changes when
// the receiver returns, unless it is owned.
type Message struct {
	wire.Header
	body  []byte
	owned bool
}

// Body returns the body, which is valid until the receiver returns.
func (m Message) Body() []byte { return m.body }

// Own returns the body for the receiver to keep.
func (m Message) Own() []byte {
	if m.owned {
		return m.body
	}
	return bytes.Clone(m.body)
}

// Err returns the error that an answer of peer carries, if any.
func (m Message) Err(peer string) error {
	switch {
	case m.Flags&wire.Busy != 0:
		return unreachable(fmt.Errorf("node %s: %w", peer, ErrBusy))
	case m.Flags&wire.Failed != 0:
		return &RemoteError{Peer: peer, Text: string(m.body)}
	}
	return nil
}

// assembler joins fragments to messages. It allocates memory only for what has arrived, and
// the sender has at most maxInterleaved messages under way.
type assembler map[uint64][]byte

// add returns the message that a frame completes, and whether it completes one.
func (a assembler) add(h wire.Header, body []byte) (m Message, whole bool, err error) {
	begun, ok := a[h.ID]
	more := h.Flags&wire.More != 0
	if !ok && !more {
		return Message{Header: h, body: body}, true, nil
	}
	if !ok && len(a) >= maxInterleaved || len(begun)+len(body) > wire.MaxMessage {
		return Message{}, false, fmt.Errorf("%w: fragments beyond the limit", wire.ErrMalformed)
	}
	begun = append(begun, body...)
	if more {
		a[h.ID] = begun
		return Message{}, false, nil
	}
	delete(a, h.ID)
	return Message{Header: h, body: begun, owned: true}, true, nil
}
