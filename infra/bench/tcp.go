package bench

import "ursula/infra/bench/traffic"

// tcpCounts is the traffic of TCP connections, as seen from one end. Bytes leave out the headers of
// packets.
type tcpCounts struct{ sent, received, packetsSent, packetsReceived int64 }

// tcpReading has the counts of connections so far, by the kernel's cookie of each.
type tcpReading map[uint64]tcpCounts

// since adds up the traffic after an earlier reading. It misses connections that have closed.
func (r tcpReading) since(before tcpReading) (sum tcpCounts) {
	for cookie, now := range r {
		then := before[cookie]
		sum.sent += now.sent - then.sent
		sum.received += now.received - then.received
		sum.packetsSent += now.packetsSent - then.packetsSent
		sum.packetsReceived += now.packetsReceived - then.packetsReceived
	}
	return sum
}

// withHeaders returns the traffic in both directions for one of n operations.
func (c tcpCounts) withHeaders(n int64) (bytes, packets float64) {
	e := c.exchange(n)
	packets = e.Up.Packets + e.Down.Packets
	return e.Up.Bytes + e.Down.Bytes + packets*traffic.PacketHeader, packets
}

// exchange returns a client's traffic for one of n operations.
func (c tcpCounts) exchange(n int64) traffic.Exchange {
	each := func(count int64) float64 { return float64(count) / float64(max(n, 1)) }
	return traffic.Exchange{
		Up:   traffic.Flow{Bytes: each(c.sent), Packets: each(c.packetsSent)},
		Down: traffic.Flow{Bytes: each(c.received), Packets: each(c.packetsReceived)},
	}
}
