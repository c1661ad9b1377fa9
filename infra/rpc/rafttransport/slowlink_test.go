package rafttransport_test

import (
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"ursula/infra/rpc/rafttransport"
	"ursula/infra/rpc/transport"
	"ursula/infra/rpc/transport/transporttest"
)

// slowListener accepts connections that buffer what the peer writes, and deliver 2 MB of it a
// second.
type slowListener struct{ net.Listener }

func (l slowListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	slow := &slowConn{Conn: c, buffered: make(chan []byte, 4096)}
	go func() {
		defer close(slow.buffered)
		for {
			b := make([]byte, 32<<10)
			n, err := c.Read(b)
			if err != nil {
				return
			}
			slow.buffered <- b[:n]
		}
	}()
	return slow, nil
}

type slowConn struct {
	net.Conn
	buffered chan []byte
	rest     []byte
}

func (c *slowConn) Read(b []byte) (int, error) {
	if len(c.rest) == 0 {
		c.rest = <-c.buffered
	}
	if c.rest == nil {
		return 0, net.ErrClosed
	}
	n := copy(b, c.rest)
	c.rest = c.rest[n:]
	time.Sleep(time.Duration(n) * time.Second / 2e6)
	return n, nil
}

// The entry takes longer than the usual timeout, and than a connection may be silent.
func TestALargeEntryCrossesASlowLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pipes := newNetwork()
		one := pipes.node(t, "1")
		links := transporttest.Start(t, "2", slowListener{pipes.Listen("2")}, func(o *transport.Options) {
			o.Dial = pipes.Dial
			o.Admit = func(_ transport.PeerIdentity, class transport.Class) error {
				if class == transport.ClassBulk { // see transporttest.Network.Node
					return net.ErrClosed
				}
				return nil
			}
		})
		two := on(t, links, rafttransport.Options{})
		makePeers(one, two)
		followUntilTheEnd(t, two.Group(1))
		large := make([]byte, 16<<20)
		if err := one.Group(1).AppendEntries("2", "2", entries("1", 2, large), new(raft.AppendEntriesResponse)); err != nil {
			t.Fatal(err)
		}
		p, err := one.Group(1).AppendEntriesPipeline("2", "2")
		if err != nil {
			t.Fatal(err)
		}
		if _, err := p.AppendEntries(entries("1", 3, large), new(raft.AppendEntriesResponse)); err != nil {
			t.Fatal(err)
		}
		f, err := p.AppendEntries(entries("1", 4, []byte("small")), new(raft.AppendEntriesResponse))
		if err == nil {
			err = f.Error()
		}
		if err != nil {
			t.Errorf("a small entry behind it in a pipeline: %v", err)
		}
	})
}
