// Package flaky is a proxy that injects faults between a client and a server.
//
// A Fault changes one exchange, and a Link changes the bytes of all connections. Requests are
// selected by count, so a run needs no seed.
package flaky

import (
	"crypto/tls"
	"io"
	"log"
	"net/http"
	"net/http/httputil"
	"net/url"
	"sync/atomic"
)

// Proxy is an http.Handler that forwards to one server. It is safe for concurrent use.
type Proxy struct {
	forward   *httputil.ReverseProxy
	transport *http.Transport
	choose    func(*http.Request) Fault
	lost      atomic.Int64
}

// WithFaults returns a proxy to target that calls choose, concurrently, for the fault of each
// request. It does not verify the server's certificate.
func WithFaults(target *url.URL, choose func(*http.Request) Fault) *Proxy {
	p := &Proxy{
		forward:   httputil.NewSingleHostReverseProxy(target),
		transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}},
		choose:    choose,
	}
	p.forward.Transport = p.transport
	p.forward.ErrorLog = log.New(io.Discard, "", 0) // broken connections are its purpose
	return p
}

// New returns a proxy to target that drops the response to the first append, and then at intervals
// of every appends. A retry then duplicates data unless the server deduplicates it.
func New(target *url.URL, every int) (p *Proxy) {
	var appends atomic.Int64
	return WithFaults(target, func(r *http.Request) Fault {
		if r.Method != http.MethodPost || (appends.Add(1)-1)%int64(every) != 0 {
			return Pass
		}
		p.lost.Add(1)
		return LoseResponse
	})
}

// Lost returns the number of responses that a proxy from New has dropped.
func (p *Proxy) Lost() int64 { return p.lost.Load() }

// ServeHTTP forwards a request.
func (p *Proxy) ServeHTTP(w http.ResponseWriter, r *http.Request) { p.choose(r)(w, r, p.forward) }

// CloseIdleConnections closes the unused connections to the server.
func (p *Proxy) CloseIdleConnections() { p.transport.CloseIdleConnections() }
