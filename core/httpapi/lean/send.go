package lean

import (
	"net"
	"strconv"
)

const lastChunk = "0\r\n\r\n"

// sendWhole sends a response that was collected as a whole. Copying the body behind the
// head is cheaper than writing two pieces.
func (w *response) sendWhole() {
	if w.declared == unknown && allowsBody(w.status) && !(w.noBody && w.written == 0) {
		w.declared = w.written
	}
	w.settle(nil)
	if !w.noBody {
		w.head = append(w.head, w.body...)
	}
	w.write(w.head)
	w.release()
}

// send writes the collected bytes and p. After the first call the body is written without
// being collected.
func (w *response) send(p []byte) {
	if w.sent {
		w.sendPart(p)
		return
	}
	w.chunked = w.declared == unknown && allowsBody(w.status) && !w.noBody
	w.settle(p)
	w.sent = true
	if w.noBody {
		w.write(w.head)
	} else {
		w.write(w.head, w.frame(w.body, p)...)
	}
	w.release()
}

func (w *response) sendPart(p []byte) {
	if !w.noBody {
		w.write(nil, w.frame(p)...)
	}
}

// frame puts parts into one chunk, if the body is chunked.
func (w *response) frame(parts ...[]byte) [][]byte {
	size := 0
	for _, part := range parts {
		size += len(part)
	}
	if !w.chunked || size == 0 {
		return parts
	}
	head := append(strconv.AppendInt(nil, int64(size), 16), "\r\n"...)
	return append(append([][]byte{head}, parts...), []byte("\r\n"))
}

// settle completes the head; p is the part of the body behind the collected one.
func (w *response) settle(p []byte) {
	w.last = w.last || w.conn.body.isBroken() || w.conn.server.isDraining()
	w.encodeRest(p)
}

// write writes head and parts. It does nothing after an error.
func (w *response) write(head []byte, parts ...[]byte) {
	if w.err != nil {
		return
	}
	if len(parts) == 0 {
		_, w.err = w.conn.out.Write(head)
		return
	}
	all := make(net.Buffers, 0, len(parts)+1)
	for _, part := range append([][]byte{head}, parts...) {
		if len(part) > 0 {
			all = append(all, part)
		}
	}
	_, w.err = all.WriteTo(w.conn.out)
}

// release returns the blocks to the pool.
func (w *response) release() {
	w.conn.server.blocks.Put(w.head)
	w.conn.server.blocks.Put(w.body)
	w.head, w.body = nil, nil
}
