// Package proxy forwards HTTP requests to edges or nodes.
//
// Invariants: a request that may have reached a server is retried only if it is a read; a request
// that returns to a proxy is refused, which prevents loops; a truncated response never looks
// complete.
//
// The package does not decide which requests are forwarded. Of the protocol, it knows only which
// reads are live.
package proxy

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"strings"
	"time"

	"ursula/core/store"
)

const (
	// Name identifies the proxy in the Via header.
	Name = "ursula-lambda"
	// dialTimeout is short, because the servers are nearby.
	dialTimeout = time.Second
	// maxIdle is below the idle timeouts of servers and load balancers, because a write on a closed
	// connection must not be retried. A suspended process does not notice when its connections
	// close.
	maxIdle = 30 * time.Second
)

// Proxy forwards requests. It is safe for concurrent use.
type Proxy struct{ servers *servers }

// New returns a Proxy to servers with these base URLs, which it tries in turn. Without any it
// refuses all requests.
func New(bases []*url.URL) *Proxy {
	t := http.DefaultTransport.(*http.Transport).Clone()
	t.Proxy, t.DisableCompression, t.IdleConnTimeout = nil, true, maxIdle
	t.DialContext = (&net.Dialer{Timeout: dialTimeout}).DialContext
	return &Proxy{&servers{bases: bases, transport: t}}
}

var (
	errUnreachable = store.Unavailable("no edge or node can be reached")
	errLoop        = store.Unavailable("the request came back from the server that it was passed on to")
)

// ErrTooLong means that the response is too large to deliver to the client.
var ErrTooLong = errors.New("the response is too long")

// ErrLate is wrapped in the error of Pass if no server has begun its response in time.
var ErrLate = errors.New("no response in time")

type withinKey struct{}

// Within returns r with a timeout for Pass to receive the response's header.
func Within(r *http.Request, timeout time.Duration) *http.Request {
	return r.WithContext(context.WithValue(r.Context(), withinKey{}, timeout))
}

// Pass forwards a request and writes the response. If no server has answered, it writes nothing and
// returns an error that wraps store.ErrUnavailable. For a read, the statuses 502, 503 and 504 do
// not count as answers.
//
// It panics with http.ErrAbortHandler if the response is truncated.
func (p *Proxy) Pass(w http.ResponseWriter, r *http.Request) error {
	return p.PassIf(w, r, func(*http.Response) bool { return true })
}

// PassIf is Pass, but returns ErrTooLong and writes nothing if the response does not fit.
func (p *Proxy) PassIf(w http.ResponseWriter, r *http.Request, fits func(*http.Response) bool) (err error) {
	if strings.Contains(strings.Join(r.Header["Via"], ","), Name) {
		return errLoop
	}
	proxy := httputil.ReverseProxy{
		Rewrite:       rewrite,
		Transport:     p.servers,
		FlushInterval: -1, // live readers wait for each event
		ModifyResponse: func(response *http.Response) error {
			if !fits(response) {
				return ErrTooLong
			}
			clear(w.Header()) // the other server has set all that belong there
			return nil
		},
		ErrorHandler: func(_ http.ResponseWriter, _ *http.Request, failure error) {
			err = fmt.Errorf("%w: %w", errUnreachable, failure)
			if failure == ErrTooLong {
				err = failure
			}
		},
	}
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	proxy.ServeHTTP(w, r.WithContext(ctx))
	return err
}

// rewrite prepares a request for the next server. It keeps the client's address and scheme as
// earlier proxies reported them.
func rewrite(r *httputil.ProxyRequest) {
	for _, name := range []string{"X-Forwarded-For", "X-Forwarded-Proto"} {
		if values := r.In.Header[name]; values != nil {
			r.Out.Header[name] = values
		}
	}
	// ReverseProxy drops malformed parameters. The server has to refuse them, because the request
	// means something else without them.
	r.Out.URL.RawQuery = r.In.URL.RawQuery
	r.Out.Header.Set("X-Forwarded-Host", r.In.Host)
	r.Out.Header.Add("Via", "1.1 "+Name)
	r.Out.Host = "" // the server's own
	// The whole body is here, and a Lambda function has one response only.
	r.Out.Header.Del("Expect")

	// With one of these, net/http sends a write again after its connection broke. No server knows
	// them.
	r.Out.Header.Del("Idempotency-Key")
	r.Out.Header.Del("X-Idempotency-Key")
}
