package transport

import (
	"bytes"
	"fmt"
	"slices"

	"ursula/core/base/quota"
	"ursula/infra/rpc/transport/wire"
)

// assembler reassembles fragmented messages. It allocates only for what has arrived, and allows maxInterleaved incomplete
// messages. The zero value has no other limit.
type assembler struct {
	memory callMemory // shared with other connections
	begun  map[uint64]*fragments
}

// fragments is a partly received message.
type fragments struct {
	memory  *quota.Counter // counts parts
	parts   [][]byte
	size    int  // bytes that have arrived
	dropped bool // there was no memory for one, so none is kept
}

// add returns the message that a frame completes, and whether it completes one.
func (a *assembler) add(h wire.Header, body []byte) (m Message, whole bool, err error) {
	f, more := a.begun[h.ID], h.Flags&wire.More != 0
	if f == nil && !more {
		return Message{Header: h, body: body}, true, nil
	}
	if f == nil && len(a.begun) >= maxInterleaved || f != nil && f.size+len(body) > wire.MaxMessage {
		return Message{}, false, fmt.Errorf("%w: fragments beyond the limit", wire.ErrMalformed)
	}
	if f == nil {
		if a.begun == nil {
			a.begun = make(map[uint64]*fragments)
		}
		f = &fragments{memory: a.memory.of(h)}
		a.begun[h.ID] = f
	}
	if !f.dropped && f.memory.Take(len(body), f.size) {
		f.parts = append(f.parts, bytes.Clone(body))
	} else {
		f.drop()
	}
	f.size += len(body)
	if more {
		return Message{}, false, nil
	}
	defer a.forget(h.ID)
	return Message{Header: h, body: slices.Concat(f.parts...), owned: true, dropped: f.dropped}, true, nil
}

func (f *fragments) drop() {
	if !f.dropped {
		f.memory.Release(f.size)
		f.parts, f.dropped = nil, true
	}
}

// forget drops what has arrived of a message.
func (a *assembler) forget(id uint64) {
	if f := a.begun[id]; f != nil {
		f.drop()
		delete(a.begun, id)
	}
}

// close forgets all messages.
func (a *assembler) close() {
	for id := range a.begun {
		a.forget(id)
	}
}
