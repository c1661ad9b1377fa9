package transport

import (
	"net"

	"ursula/core/base/iolock"
	"ursula/core/base/rpc"
	"ursula/infra/rpc/transport/wire"
)

// highest returns the highest version to offer. One without blocks keeps the peer from compressing
// too.
func (o *Options) highest() byte {
	switch {
	case o.Uncompressed:
		return wire.WithBlocks - 1
	case o.HistoryBytes < wire.LongHistoryBytes:
		return wire.WithBlocks
	}
	return wire.Highest
}

// compresses reports whether both sides have agreed on blocks.
func (o *opened) compresses() bool { return o.version >= wire.WithBlocks }

// compressedCall returns the mode Compressed for the frames of calls that may have it, and else 0.
func (c *Conn) compressedCall(h wire.Header, body []byte) Mode {
	m := rpc.Method(h.Channel)
	switch {
	case c.class != ClassCall || !m.Compressed():
		return 0
	case h.Kind == wire.Call.Answer() && h.Flags == 0:
		return Compressed
	case (h.Kind == wire.Call || h.Kind == wire.Notice) && (c.secret == nil || !c.secret(m, body)):
		return Compressed
	}
	return 0
}

// encodeBatch writes frames to the connection's buffer, compressed if all of them allow it.
func (c *Conn) encodeBatch(frames []byte, compressed bool) (err error) {
	switch {
	case c.blocks == nil:
		_, err = c.net.Write(frames)
	case compressed:
		_, err = c.blocks.Write(frames)
	default:
		_, err = c.blocks.Store(frames)
	}
	return err
}

// compressedStream is a stream that carries blocks. It has a history of its own, which no other
// service shares.
type compressedStream struct {
	net.Conn

	reading, writing iolock.Mutex
	reader           *wire.BlockReader
	writer           *wire.BlockWriter
	release          func() // see offer
}

// streamsChoose reports whether each stream of the session agrees on a version of its own.
func (s *session) streamsChoose() bool { return s.opened.version >= wire.WithLongHistory }

// offerFor returns the offer for a stream, up to highest.
func (s *session) offerFor(service rpc.Service, highest byte) offer {
	if !service.Compressed() {
		return withoutRoom(wire.WithBlocks - 1)
	}
	return s.t.longHistories.offer(min(highest, s.opened.version))
}

// wrap adds compression, if the chosen version has it, and the semantics of net.Conn to a yamux
// stream.
func (s *session) wrap(raw net.Conn, chosen offer) net.Conn {
	if chosen.version >= wire.WithBlocks {
		raw = &compressedStream{
			Conn:    raw,
			reader:  wire.NewBlockReader(raw, chosen.version),
			writer:  wire.NewBlockWriter(raw, chosen.version, s.t.options.ShortOfCPU),
			release: chosen.release,
		}
	}
	return newStream(raw, s.opened.peer.Node)
}

// Close implements net.Conn.
func (s *compressedStream) Close() error {
	s.release()
	return s.Conn.Close()
}

// Read implements net.Conn.
func (s *compressedStream) Read(b []byte) (int, error) {
	s.reading.Lock()
	defer s.reading.Unlock()
	return s.reader.Read(b)
}

// Write implements net.Conn. As with TLS, all writes fail after one has timed out.
func (s *compressedStream) Write(b []byte) (int, error) {
	s.writing.Lock()
	defer s.writing.Unlock()
	return s.writer.Write(b)
}
