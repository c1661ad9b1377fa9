package transporttest

import (
	"io"
	"net"
	"testing"

	"ursula/infra/rpc/transport"
	"ursula/infra/rpc/transport/wire"
)

// Scripted is a peer that the test plays. It has one connection, and answers pings. It speaks
// the lowest version.
type Scripted struct {
	T        testing.TB
	ID       string
	Conn     net.Conn
	Requests chan wire.Header // request headers in arrival order
}

// Accept waits until the node under test has connected to l in a class. It refuses connections
// of other classes.
func Accept(t testing.TB, l net.Listener, id string, class transport.Class) *Scripted {
	t.Helper()
	for {
		conn, err := l.Accept()
		if err != nil {
			t.Fatal(err)
		}
		h, err := wire.ReadHello(conn)
		if err != nil {
			t.Fatal(err)
		}
		reply := wire.Reply{Version: wire.Lowest, Lowest: wire.Lowest, Highest: wire.Lowest, From: wire.PeerIdentity{Node: id}}
		reply.Refused = h.Class != byte(class)
		if reply.Refused {
			_, _ = reply.WriteTo(conn)
			_ = conn.Close()
			continue
		}
		s := &Scripted{T: t, ID: id, Conn: conn, Requests: make(chan wire.Header, 100)}
		_, _ = reply.WriteTo(conn)
		go s.Read()
		return s
	}
}

// Connect dials a node as node "2".
func Connect(t testing.TB, pipes *Network, address string, class transport.Class) *Scripted {
	t.Helper()
	raw, err := pipes.Dial(t.Context(), address)
	if err != nil {
		t.Fatal(err)
	}
	_, _ = wire.Hello{Lowest: wire.Lowest, Highest: wire.Lowest, Class: byte(class), From: wire.PeerIdentity{Node: "2"}}.WriteTo(raw)
	if a, err := wire.ReadReply(raw); err != nil || a.Refused {
		t.Fatalf("%+v, %v", a, err)
	}
	s := &Scripted{T: t, ID: "2", Conn: raw, Requests: make(chan wire.Header, 100)}
	go s.Read()
	return s
}

// Read receives requests until the connection ends.
func (s *Scripted) Read() {
	for {
		b := make([]byte, wire.HeaderSize)
		if _, err := io.ReadFull(s.Conn, b); err != nil {
			close(s.Requests)
			return
		}
		h, err := wire.Parse(b)
		if err != nil {
			s.T.Error(err)
			return
		}
		if _, err := io.CopyN(io.Discard, s.Conn, int64(h.Length)); err != nil {
			s.T.Error(err)
		}
		if h.Kind == wire.Ping {
			s.Send(wire.Header{Kind: wire.Pong, ID: h.ID}, nil)
			continue
		}
		s.Requests <- h
	}
}

// Send sends a frame.
func (s *Scripted) Send(h wire.Header, body []byte) {
	b := append(wire.Begin(nil, h), body...)
	wire.Finish(b)
	_, _ = s.Conn.Write(b) // the connection may have ended, for the test to see
}
