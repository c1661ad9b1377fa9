package transport_test

import (
	"net"
	"testing"

	"ursula/infra/rpc/transport/transporttest"
)

// TestSilentConnectionsKeepNoPeerAway opens more connections than may be unknown, and
// says nothing on them.
func TestSilentConnectionsKeepNoPeerAway(t *testing.T) {
	one, two := transporttest.OnTCP(t, "1"), transporttest.OnTCP(t, "2")
	for range 200 {
		silent, err := net.Dial("tcp", one.Address)
		if err != nil {
			t.Fatal(err)
		}
		defer silent.Close()
	}
	one.SetPeers(map[string]string{"2": two.Address})
	two.SetPeers(map[string]string{"1": one.Address})
	transporttest.Await(t, true, one, two)
}
