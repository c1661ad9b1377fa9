package server

import (
	"net"
	"net/netip"
	"os"
	"strconv"
	"testing"
)

func TestInheritedSocketsMatchByAddress(t *testing.T) {
	for _, row := range []struct {
		configured, bound string
		same              bool
	}{
		{"127.0.0.1:4437", "127.0.0.1:4437", true},
		{":4437", "[::]:4437", true},
		{"0.0.0.0:4437", "[::]:4437", true},
		// This would expose a port that is configured for loopback.
		{"127.0.0.1:4437", "[::]:4437", false},
		{":4437", "127.0.0.1:4437", false},
		{"127.0.0.1:4438", "127.0.0.1:4437", false},
		{"", "[::]:4437", false},
	} {
		if got := sameAddress(row.configured, net.TCPAddrFromAddrPort(netip.MustParseAddrPort(row.bound))); got != row.same {
			t.Errorf("%q and a socket at %s: same is %v", row.configured, row.bound, got)
		}
	}
}

// RunIn restarts an edge at the address that its listener reported, which need not be the
// configured spelling.
func TestAnInheritedSocketCanBeOpenedAgain(t *testing.T) {
	held, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer held.Close()
	socket, err := held.File()
	if err != nil {
		t.Fatal(err)
	}
	defer socket.Close()
	address := "localhost:" + strconv.Itoa(held.Addr().(*net.TCPAddr).Port)
	listen, err := inheritSockets([]*os.File{socket}, []string{address}, System().Listen)
	if err != nil {
		t.Fatal(err)
	}
	for range 2 {
		l, err := listen(address)
		if err != nil {
			t.Fatalf("listen at %s: %v", address, err)
		}
		address = l.Addr().String()
		l.Close()
	}
}
