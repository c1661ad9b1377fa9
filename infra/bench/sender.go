package bench

import (
	"cmp"
	"net"
	"syscall"
)

// sender writes a request and waits until the socket is readable. A read straight after the write
// would nearly always find nothing, and be one of the request's three system calls.
type sender struct {
	conn    net.Conn
	raw     syscall.RawConn
	step    func(fd uintptr) (done bool) // s.writeOnce, allocated once
	request []byte                       // nil once it is written
	err     error
}

// newSender returns nil if the connection has no socket of its own, as with TLS.
func newSender(conn net.Conn) *sender {
	socket, ok := conn.(syscall.Conn)
	if !ok {
		return nil
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return nil
	}
	s := &sender{conn: conn, raw: raw}
	s.step = s.writeOnce
	return s
}

// send does not notice what the server sent before the request, until the server sends more or
// resets the connection.
func (s *sender) send(request []byte) error {
	s.request, s.err = request, nil
	err := s.raw.Read(s.step)
	return cmp.Or(s.err, err)
}

// writeOnce runs inside Read, because Read first clears the socket's readiness, and could miss the
// response to an earlier write.
func (s *sender) writeOnce(uintptr) (done bool) {
	if s.request == nil {
		return true
	}
	_, s.err = s.conn.Write(s.request)
	s.request = nil
	return s.err != nil
}
