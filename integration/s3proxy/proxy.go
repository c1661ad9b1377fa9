// Package s3proxy stands between clients and the S3 server of package s3server. It counts
// their requests, and does to some of them what networks and overloaded stores do.
//
// A test sets rules at any moment; requests that no rule names pass. Clients trust the
// proxy by the server's certificate and sign for the proxy's address, which the server
// accepts. Package flaky does the same for Ursula's own protocol, with one fault.
package s3proxy

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync"
	"testing"

	"ursula/integration/s3server"
)

// Proxy is a running proxy. Its methods may be called concurrently.
type Proxy struct {
	URL     string
	forward *httputil.ReverseProxy

	mu    sync.Mutex
	rules []activeRule
	count map[Operation]int
}

// Start returns a proxy without rules in front of a server. It ends with the test.
func Start(t testing.TB, server *s3server.Server) *Proxy {
	t.Helper()
	target, err := url.Parse(server.URL)
	pair, pairErr := tls.LoadX509KeyPair(server.Certificate, server.Certificate)
	if err := errors.Join(err, pairErr); err != nil {
		t.Fatal(err)
	}
	quiet := log.New(io.Discard, "", 0)
	p := &Proxy{count: map[Operation]int{}}
	p.forward = &httputil.ReverseProxy{Transport: server.Client.Transport, ErrorLog: quiet,
		Rewrite: func(r *httputil.ProxyRequest) {
			r.SetURL(target)
			r.Out.Host = r.In.Host // which the client has signed
		}}
	ctx, release := context.WithCancel(context.Background())
	front := httptest.NewUnstartedServer(p)
	front.TLS = &tls.Config{Certificates: []tls.Certificate{pair}}
	front.Config.ErrorLog, front.Config.BaseContext = quiet, func(net.Listener) context.Context { return ctx }
	front.StartTLS()
	p.URL = front.URL
	t.Cleanup(front.Close)
	t.Cleanup(release) // first, for requests that hang
	return p
}

// Operation is a kind of request.
type Operation string

// The operations that a store bills. Put includes conditional writes.
const (
	Any    Operation = ""
	Put    Operation = "PUT"
	Get    Operation = "GET"
	Delete Operation = "DELETE"
	List   Operation = "LIST"
)

// Rule gives some requests a fault.
type Rule struct {
	Op    Operation
	Key   string // requests for keys that contain this; "" for all
	Times int    // how many requests have the fault before it is over; 0 for no end
	Fault Fault
}

type activeRule struct {
	Rule
	hits int
}

func (r *activeRule) fits(op Operation, path string) bool {
	return (r.Op == Any || r.Op == op) && strings.Contains(path, r.Key) && (r.Times == 0 || r.hits < r.Times)
}

// Set replaces the rules. The first that fits a request counts. Requests under way keep
// their fault.
func (p *Proxy) Set(rules ...Rule) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.rules = nil
	for _, r := range rules {
		p.rules = append(p.rules, activeRule{Rule: r})
	}
}

// Count is how many requests of a kind have arrived, those that failed included.
func (p *Proxy) Count(op Operation) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.count[op]
}

// ServeHTTP implements http.Handler.
func (p *Proxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if fault := p.admit(r); fault != nil {
		fault(w, r, p.forward)
		return
	}
	p.forward.ServeHTTP(w, r)
}

// admit counts a request and returns its fault, nil for none.
func (p *Proxy) admit(r *http.Request) Fault {
	op := operation(r)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.count[Any]++
	p.count[op]++
	for i := range p.rules {
		if rule := &p.rules[i]; rule.fits(op, r.URL.Path) {
			rule.hits++
			return rule.Fault
		}
	}
	return nil
}

func operation(r *http.Request) Operation {
	if r.Method == http.MethodGet && r.URL.Query().Has("list-type") {
		return List
	}
	return Operation(r.Method)
}
