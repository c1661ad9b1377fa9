// Package flaky is a proxy that drops responses.
//
// The server executes a request, but the client's connection is closed before the response. A retry
// then duplicates data unless the server deduplicates it. Requests are selected by count, so a run
// needs no seed.
package flaky

import (
	"crypto/tls"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"sync/atomic"
)

// Proxy is an http.Handler that forwards to one server and drops the responses to some appends. It
// is safe for concurrent use.
type Proxy struct {
	forward *httputil.ReverseProxy
	every   int64
	appends atomic.Int64
	lost    atomic.Int64
}

// New returns a proxy to target that drops the response to the first append, and then at intervals
// of every appends. It does not verify the server's certificate.
func New(target *url.URL, every int) *Proxy {
	p := &Proxy{forward: httputil.NewSingleHostReverseProxy(target), every: int64(every)}
	p.forward.Transport = &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}
	return p
}

// Lost returns the number of dropped responses.
func (p *Proxy) Lost() int64 { return p.lost.Load() }

// ServeHTTP forwards a request.
func (p *Proxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.Method != http.MethodPost || (p.appends.Add(1)-1)%p.every != 0 {
		p.forward.ServeHTTP(w, r)
		return
	}
	p.forward.ServeHTTP(new(httptest.ResponseRecorder), r)
	p.lost.Add(1)
	// net/http closes the connection without logging this panic.
	panic(http.ErrAbortHandler)
}
