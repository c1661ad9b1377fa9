package server

import (
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"time"

	"ursula/core/httpapi/conns"
	"ursula/core/httpapi/problem"
	"ursula/core/node"
	"ursula/core/subscription/webhook"
)

const (
	// mostConnections is the highest limit that is derived. Idle connections take
	// memory, too: some 7 KB each.
	mostConnections = 150_000

	// keepUsed is for how long after a response a client's connection is not closed in
	// favour of another: many clients report a request that meets a closed one as failed.
	keepUsed = 250 * time.Millisecond

	// adminConnections is the limit of the admin port, and of the one for health checks.
	adminConnections = 32

	// otherDescriptors are kept back for all that is neither a file of the node nor a
	// client nor a webhook: the admin port, refused connections, other nodes.
	otherDescriptors = 2*adminConnections + 3*conns.MaxRefused + 64
)

// webhooksWithin returns how many webhook requests may be under way at once, and how many
// again to endpoints that failed before, under a limit of so many file descriptors.
func webhooksWithin(descriptors int) int { return min(max(descriptors/32, 4), 192) }

// connectionLimit returns how many clients may be connected at a time, by what is
// configured and by how many files the process may open.
func (s *Server) connectionLimit() int {
	most := connectionsWithin(s.env.OpenFiles)
	configured := s.config.Limits.Connections
	if configured == 0 {
		return min(most, mostConnections)
	}
	if configured > most {
		s.log.Warn("connections are limited by the number of files that the process may open",
			"max_connections", most, "open_files", s.env.OpenFiles)
	}
	return min(configured, most)
}

// Live readers keep a connection for as long as they like, and clients that send a
// body slowly keep one for minutes. Each kind has a share, and some connections are
// always left for others.

func (s *Server) waiters() int {
	return min(s.config.Limits.Waiters, max(s.connections*7/10, 1))
}

// bodies is how many request bodies may be awaited at a time.
func (s *Server) bodies() int { return max(s.connections/4, 1) }

// connectionsWithin returns how many of so many file descriptors clients may take.
// Under a very low limit they take a quarter, and the rest has to do for the node.
func connectionsWithin(descriptors int) int {
	webhooks := 2*webhooksWithin(descriptors) + webhook.MaxIdle
	return max(descriptors-node.OpenFiles()-otherDescriptors-webhooks, descriptors/4, 1)
}

// limited returns a listener with at most so many connections at a time.
func (s *Server) limited(l net.Listener, most int, secure *tls.Config) *conns.Listener {
	return conns.New(l, conns.Options{Max: most, KeepUsed: keepUsed, Refusal: tooManyConnections(most), TLS: secure, Log: s.log})
}

func tooManyConnections(most int) []byte {
	p := problem.Problem{Status: http.StatusServiceUnavailable, Code: "too-many-connections",
		Detail: fmt.Sprintf("%d connections are open, and none is idle", most)}
	return p.Response(http.Header{"Retry-After": {"1"}, "Access-Control-Allow-Origin": {"*"}})
}
