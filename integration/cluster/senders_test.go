package cluster

import (
	"fmt"
	"net"
	"testing"
)

// greet dials node 2 from the shared host, and sends the hello of the given node or edge.
func greet(t *testing.T, n *Network, id string) (net.Conn, error) {
	t.Helper()
	identity := fmt.Sprintf("\x07cluster%c%s\x04disk", len(id), id)
	hello := fmt.Sprintf("URSN\x01\x01\x01\x00%c\x00%s", len(identity), identity)
	conn, err := net.Dial("tcp", n.Address(2))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	echoed, err := ask(conn, hello)
	if err == nil && echoed != hello {
		t.Errorf("the node got %q, want %q", echoed, hello)
	}
	return conn, err
}

// TestOnASharedHostTheHelloIdentifiesTheSender resets the connections of one sender after the
// other. Those of the remaining senders keep working.
func TestOnASharedHostTheHelloIdentifiesTheSender(t *testing.T) {
	n := echoesAt(t, 3, func(int) string { return sharedHost })
	senders := []struct {
		id     string
		number int
	}{{"1", 1}, {"3", 3}, {"edge:2:a", 4}}
	var conns []net.Conn
	for _, sender := range senders {
		conn, err := greet(t, n, sender.id)
		if err != nil {
			t.Fatal(err)
		}
		conns = append(conns, conn)
	}
	for i, sender := range senders {
		requireEcho(t, conns[i])
		n.Reset(sender.number)
		if _, err := conns[i].Read(make([]byte, 1)); err == nil {
			t.Errorf("the connection of %s has survived its reset", sender.id)
		}
	}
	for _, stranger := range []string{"0", "4", "a"} {
		if _, err := greet(t, n, stranger); err == nil {
			t.Errorf("the unknown node %s has reached node 2", stranger)
		}
	}
}
