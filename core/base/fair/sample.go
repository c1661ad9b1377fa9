package fair

import (
	"net/netip"
	"strings"
)

// Sample estimates the largest user of a resource that is acquired too often to track in a Budget.
// When the resource is exhausted, the caller adds some of its holders. The zero value is an empty
// sample.
type Sample[T any] struct {
	clients map[string]tally[T]
	largest tally[T]
}

type tally[T any] struct {
	first T
	count int
}

// Add counts a holder.
func (s *Sample[T]) Add(client string, holder T) {
	if s.clients == nil {
		s.clients = make(map[string]tally[T])
	}
	t := s.clients[client]
	t.count++
	if t.count == 1 {
		t.first = holder
	}
	s.clients[client] = t
	if t.count > s.largest.count {
		s.largest = t
	}
}

// Largest returns the first holder of the client that has most, and their number.
func (s *Sample[T]) Largest() (first T, count int) { return s.largest.first, s.largest.count }

// Count returns the number of a client's holders.
func (s *Sample[T]) Count(client string) int { return s.clients[client].count }

// Anonymous returns the name of a client that is known only by its "host:port": the IPv4 address,
// or the /64 of the IPv6 address, because one host can use all of that.
func Anonymous(address string) string {
	if !strings.HasPrefix(address, "[") {
		host, _, _ := strings.Cut(address, ":")
		return host
	}
	parsed, err := netip.ParseAddrPort(address)
	if err != nil {
		return address
	}
	if host := parsed.Addr().Unmap(); host.Is4() {
		return host.String()
	}
	network := parsed.Addr().As16()
	return "[" + string(network[:8])
}
