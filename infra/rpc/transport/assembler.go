package transport

import (
	"bytes"
	"fmt"

	"ursula/core/base/buffer"
	"ursula/core/base/quota"
	"ursula/infra/rpc/transport/wire"
)

// assembler reassembles fragmented messages. It allocates only for what has arrived, and allows
// maxInterleaved incomplete messages. The zero value has no other limit.
type assembler struct {
	memory  callMemory // shared with other connections
	begun   map[uint64]*fragments
	buffers buffer.Pool // recycles the copies of full frames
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
		f.parts = append(f.parts, a.keep(body))
	} else {
		a.drop(f)
	}
	f.size += len(body)
	if more {
		return Message{}, false, nil
	}
	defer a.forget(h.ID)
	return Message{Header: h, body: bytes.Join(f.parts, nil), owned: true, dropped: f.dropped}, true, nil
}

// keep copies the body of a frame. A pooled buffer for a short one would exceed the counted memory.
func (a *assembler) keep(body []byte) []byte {
	if len(body) < wire.MaxBody {
		return bytes.Clone(body)
	}
	return append(a.buffers.Get(len(body)), body...)
}

// drop releases the parts of a message.
func (a *assembler) drop(f *fragments) {
	for _, part := range f.parts {
		if len(part) == wire.MaxBody {
			a.buffers.Put(part)
		}
	}
	if !f.dropped {
		f.memory.Release(f.size)
		f.parts, f.dropped = nil, true
	}
}

// forget drops what has arrived of a message.
func (a *assembler) forget(id uint64) {
	if f := a.begun[id]; f != nil {
		a.drop(f)
		delete(a.begun, id)
	}
}

// close forgets all messages.
func (a *assembler) close() {
	for id := range a.begun {
		a.forget(id)
	}
}
