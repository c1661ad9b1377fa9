// Package s3proxy is a proxy for package s3server that counts requests, and injects the faults of
// networks and overloaded stores.
//
// Rules may change at any time, and requests that match none are forwarded. The proxy presents the
// server's certificate. Clients sign for the proxy's address, which the server accepts. Package
// flaky is a simpler proxy for Ursula's own protocol.
package s3proxy

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/s3server"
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
			r.Out.Host = r.In.Host // the client has signed the host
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

// Rule applies a fault to matching requests.
type Rule struct {
	Op    Operation
	Key   string // requests for keys that contain this; "" for all
	Times int    // the number of requests to affect; 0 means no limit
	Fault Fault
}

type activeRule struct {
	Rule
	hits int
}

func (r *activeRule) fits(op Operation, path string) bool {
	return (r.Op == Any || r.Op == op) && strings.Contains(path, r.Key) && (r.Times == 0 || r.hits < r.Times)
}

// Set replaces the rules. The first matching rule applies. Requests in progress keep their fault.
func (p *Proxy) Set(rules ...Rule) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.rules = nil
	for _, r := range rules {
		p.rules = append(p.rules, activeRule{Rule: r})
	}
}

// Count returns the number of requests of a kind, including failed ones.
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

// Fault handles a request in place of the store, to which it may forward it.
type Fault func(w http.ResponseWriter, r *http.Request, store http.Handler)

// Refuse responds with an S3 error without executing the request: 500 with "InternalError", 503
// with "ServiceUnavailable" or "SlowDown", or 403 with "AccessDenied".
func Refuse(status int, code string) Fault {
	return func(w http.ResponseWriter, r *http.Request, _ http.Handler) {
		_, _ = io.Copy(io.Discard, r.Body)
		w.Header().Set("Content-Type", "application/xml")
		w.WriteHeader(status)
		fmt.Fprintf(w, "<Error><Code>%s</Code><Message>refused by the test</Message></Error>", code)
	}
}

// Cut closes the connection before the store sees the request.
func Cut() Fault {
	return func(http.ResponseWriter, *http.Request, http.Handler) { panic(http.ErrAbortHandler) }
}

// LoseAnswer lets the store execute the request, and closes the connection without a response.
func LoseAnswer() Fault {
	return func(_ http.ResponseWriter, r *http.Request, store http.Handler) {
		store.ServeHTTP(new(httptest.ResponseRecorder), r)
		panic(http.ErrAbortHandler)
	}
}

// Truncate forwards half of the response body, and then closes the connection.
func Truncate() Fault {
	return func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		store.ServeHTTP(&truncatingWriter{ResponseWriter: w}, r)
	}
}

// Delay makes the store slow.
func Delay(pause time.Duration) Fault {
	return func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		if harness.Sleep(r.Context(), pause) {
			store.ServeHTTP(w, r)
		}
	}
}

// Hold blocks requests until released is closed, or indefinitely if it is nil.
func Hold(released <-chan struct{}) Fault {
	return func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		select {
		case <-released:
			store.ServeHTTP(w, r)
		case <-r.Context().Done():
		}
	}
}

// Every gives each nth request a fault. The others pass.
func Every(n int64, fault Fault) Fault {
	var count atomic.Int64
	return func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		if count.Add(1)%n == 0 {
			fault(w, r, store)
			return
		}
		store.ServeHTTP(w, r)
	}
}

var errTruncated = errors.New("half of the answer is enough")

// truncatingWriter fails after half of the body, which makes the reverse proxy close the
// connection.
type truncatingWriter struct {
	http.ResponseWriter
	written int
}

// Write implements http.ResponseWriter.
func (h *truncatingWriter) Write(b []byte) (int, error) {
	size, _ := strconv.Atoi(h.Header().Get("Content-Length"))
	if left := size/2 - h.written; len(b) > left {
		n, err := h.ResponseWriter.Write(b[:left])
		return n, errors.Join(errTruncated, err, http.NewResponseController(h.ResponseWriter).Flush())
	}
	n, err := h.ResponseWriter.Write(b)
	h.written += n
	return n, err
}
