package server

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync"
	"syscall"
	"testing"

	"ursula/cmd/ursula/config"
	"ursula/core/httpapi/access/tokenfile"
	"ursula/integration/lib/testtier"
)

// severable dials connections that can be cut for good.
type severable struct {
	mu    sync.Mutex
	isCut bool
	conns []net.Conn
}

func (s *severable) dial(ctx context.Context, address string) (net.Conn, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.isCut {
		return nil, syscall.ECONNREFUSED
	}
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err == nil {
		s.conns = append(s.conns, conn)
	}
	return conn, err
}

func (s *severable) cut() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.isCut = true
	for _, conn := range s.conns {
		_ = conn.Close()
	}
}

// A member serves reads that end before the tail without a leader. It must not do so for strangers
// by settings that may have changed.
func TestACutOffMemberStopsTrustingPublicRead(t *testing.T) {
	testtier.Large(t)
	t.Parallel()
	token, hash := tokenfile.New()
	tokens := write(t, "tokens", fmt.Sprintf("[[token]]\nsubject = \"owner\"\nsha256 = %q\n", hash))
	configs := trio(t, func() config.Config {
		c := plain(t)
		c.Access = config.Access{Auth: config.AuthTokens, Tokens: tokens}
		return c
	})
	var links severable // the last member's links
	servers := runTuned(t, func(i int, s *Server) {
		s.env.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			if i == 2 || address == configs[2].Cluster.Listen {
				return links.dial(ctx, address)
			}
			return new(net.Dialer).DialContext(ctx, "tcp", address)
		}
	}, configs...)
	expect := func(s running, want int, method, path, body, credential string) {
		t.Helper()
		await(t, func() (bool, string) {
			got, text := exchange(t, s.request(t, method, strings.TrimSuffix(s.url, "/v1/stream/")+path, body), credential, false)
			return got == want, fmt.Sprintf("%s %s: %d, want %d: %s", method, path, got, want, text)
		})
	}
	const page = "/docs/a?offset=-1&max_bytes=6"
	expect(servers[0], 201, "PUT", "/docs", `{"public_read":true}`, token)
	expect(servers[0], 201, "PUT", "/docs/a", "secret, and more", token)
	expect(servers[2], 200, "GET", page, "", "")

	links.cut()
	expect(servers[0], 200, "PATCH", "/docs", `{"public_read":null}`, token)
	expect(servers[0], 401, "GET", page, "", "")
	expect(servers[2], 503, "GET", page, "", "")
	expect(servers[2], 200, "GET", page, "", token)
}
