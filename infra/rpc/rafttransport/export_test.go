package rafttransport

import "net"

// ReceiveSnapshot serves a snapshot's stream. It is for tests in a bubble, whose nodes have no bulk
// connection.
func (t *Transport) ReceiveSnapshot(s net.Conn) {
	t.receiveSnapshot(idleLimited{s, t.options.SnapshotIdle})
}
