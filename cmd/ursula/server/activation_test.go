package server

import (
	"net"
	"net/netip"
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
		{"127.0.0.1:4437", "[::]:4437", false}, // would expose a port that is configured for loopback
		{":4437", "127.0.0.1:4437", false},
		{"127.0.0.1:4438", "127.0.0.1:4437", false},
		{"", "[::]:4437", false},
	} {
		if got := sameAddress(row.configured, net.TCPAddrFromAddrPort(netip.MustParseAddrPort(row.bound))); got != row.same {
			t.Errorf("%q and a socket at %s: same is %v", row.configured, row.bound, got)
		}
	}
}
