package contract

import (
	"crypto/tls"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync"
	"testing"

	"ursula/integration/lib/flaky"
)

// proxy injects the faults of one scenario, and records the requests of one call.
type proxy struct {
	server   *httptest.Server
	listener *flaky.Listener
	live     chan struct{} // closed at the first live read

	mu          sync.Mutex
	requests    int             // without auxiliary requests
	connections map[string]bool // remote addresses of those requests
}

// startProxy uses TLS and offers HTTP/2 if it is given a certificate.
func startProxy(t *testing.T, target string, s scenario, call string, certificate *tls.Certificate) *proxy {
	var faults []flaky.Fault
	for _, name := range s.Faults {
		faults = append(faults, parseFault(t, name))
	}
	to, err := url.Parse(target)
	if err != nil {
		t.Fatal(err)
	}
	p := &proxy{live: make(chan struct{}), connections: map[string]bool{}}
	sawLive := sync.OnceFunc(func() { close(p.live) })
	handler := flaky.WithFaults(to, func(r *http.Request) flaky.Fault {
		if isLive(r) {
			sawLive()
		}
		if isAuxiliary(r, call) {
			return flaky.Pass
		}
		if s.StrictRelay && r.Method == http.MethodPut && r.Header.Get("Producer-Id") != "" {
			return flaky.Answer(http.StatusBadRequest, "invalid-header")
		}
		if n := p.count(r); n < len(faults) || s.Repeat {
			return faults[n%len(faults)]
		}
		return flaky.Pass
	})
	p.server = httptest.NewUnstartedServer(handler)
	p.listener = &flaky.Listener{Listener: p.server.Listener, Link: s.Link}
	p.server.Listener, p.server.Config.ErrorLog = p.listener, log.New(io.Discard, "", 0)
	if certificate == nil {
		p.server.Start()
	} else {
		p.server.TLS = &tls.Config{Certificates: []tls.Certificate{*certificate}, NextProtos: []string{"h2", "http/1.1"}}
		p.server.EnableHTTP2 = true
		p.server.StartTLS()
	}
	t.Cleanup(func() {
		_ = p.server.Config.Close() // also ends the live reads
		handler.CloseIdleConnections()
	})
	return p
}

// count records a request, and returns the number of earlier ones.
func (p *proxy) count(r *http.Request) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.requests++
	p.connections[r.RemoteAddr] = true
	return p.requests - 1
}

func (p *proxy) counts() (requests, connections int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.requests, len(p.connections)
}

func isLive(r *http.Request) bool { return r.URL.Query().Has("live") }

// isAuxiliary reports whether a request only prepares or accompanies a call.
func isAuxiliary(r *http.Request, call string) bool {
	switch call {
	case "create":
		return r.Method != http.MethodPut
	case "head":
		return r.Method != http.MethodHead
	case "append-creating":
		return r.Method != http.MethodPost && r.Method != http.MethodPut
	case "delete":
		return r.Method != http.MethodDelete
	case "read", "read-record", "last":
		return r.Method != http.MethodGet
	case "follow":
		return !isLive(r)
	case "list":
		return !strings.HasSuffix(r.URL.Path, "/streams")
	}
	return r.Method != http.MethodPost
}
