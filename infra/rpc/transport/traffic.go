package transport

import (
	"net"
	"sync/atomic"
)

// traffic counts the bytes between two nodes in one class, over all its connections.
type traffic struct{ in, out atomic.Uint64 }

// meter is a connection whose traffic is counted.
type meter struct {
	net.Conn
	raw     net.Conn // below TLS
	traffic *traffic
}

// Close implements net.Conn. It skips TLS's farewell, which would wait for a peer that takes
// nothing.
func (m meter) Close() error { return m.raw.Close() }

// Read implements net.Conn.
func (m meter) Read(b []byte) (int, error) {
	n, err := m.Conn.Read(b)
	m.traffic.in.Add(uint64(max(n, 0)))
	return n, err
}

// Write implements net.Conn.
func (m meter) Write(b []byte) (int, error) {
	n, err := m.Conn.Write(b)
	m.traffic.out.Add(uint64(n))
	return n, err
}
