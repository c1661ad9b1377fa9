// Package webhook sends signed requests to the endpoints of webhooks. Clients choose the URLs, so
// it keeps requests out of the server's own network.
//
// A Policy checks a URL when it is registered. A Client checks again when it connects: it resolves
// the host itself, refuses the delivery if any address is forbidden, and dials only addresses that
// it has checked. So a name that resolves to another address the next time is no risk. The Client
// follows neither redirects nor proxies from the environment.
//
// The package does not know subscriptions, keys or retries.
package webhook

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/netip"
	"net/url"
	"sync/atomic"
	"syscall"
	"time"
	"unicode/utf8"

	"ursula/core/base/textfile"
)

// Bounds of one delivery.
const (
	dialTimeout     = 5 * time.Second
	handshakeTime   = 5 * time.Second
	idleTime        = 30 * time.Second
	idlePerHost     = 2
	maxAnswer       = 64 << 10 // bytes of an answer that are read
	maxAnswerHeader = 16 << 10
)

// MaxIdle bounds the connections that are kept open between deliveries.
const MaxIdle = 32

// Client sends webhook requests. It may be used concurrently.
type Client struct {
	policy Policy
	http   *http.Client
}

// Request is one delivery. Signature is the value of the Webhook-Signature header over exactly
// these bytes of Body.
type Request struct {
	URL       string
	Signature string
	Body      []byte
}

// Reply is the body of a 2xx response.
type Reply struct {
	Done bool `json:"done"` // the wake is finished
}

// The steps at which a request can fail before it is sent.
var (
	ErrUnresolved  = errors.New("host cannot be resolved")
	ErrUnreachable = errors.New("no address answers")
	ErrHandshake   = errors.New("TLS handshake failed")
)

// StatusError says that the endpoint answered with something other than 2xx. Redirects are among
// them.
type StatusError struct{ Status int }

func (e *StatusError) Error() string {
	return fmt.Sprintf("webhook: endpoint answered %d", e.Status)
}

// NewClient returns a client that resolves with resolver and connects with dial. For both, nil
// means the system's. The policy applies either way.
func NewClient(policy Policy, resolver Resolver, dial Dial) *Client {
	if resolver == nil {
		resolver = net.DefaultResolver
	}
	g := guard{policy: policy, resolver: resolver, connect: dial, timeout: dialTimeout}
	return &Client{policy: policy, http: &http.Client{
		Transport:     transport(g),
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}
}

func transport(g guard) *http.Transport {
	return &http.Transport{
		Proxy:                  nil,
		DialContext:            g.dial,
		TLSHandshakeTimeout:    handshakeTime,
		IdleConnTimeout:        idleTime,
		MaxIdleConns:           MaxIdle,
		MaxIdleConnsPerHost:    idlePerHost,
		MaxResponseHeaderBytes: maxAnswerHeader,
		ForceAttemptHTTP2:      true,
	}
}

// Close closes idle connections. Deliveries under way are not disturbed.
func (c *Client) Close() { c.http.CloseIdleConnections() }

// CheckURL validates a URL by the client's policy before it is registered. Errors wrap ErrRejected.
func (c *Client) CheckURL(raw string) error { return c.policy.CheckURL(raw) }

// Send delivers a request and waits for the answer until ctx ends. An answer that is not JSON, or
// too long, counts as an empty reply. Errors are a *StatusError, wrap ErrRejected, ErrUnresolved,
// ErrUnreachable or ErrHandshake, or are those of the exchange.
func (c *Client) Send(ctx context.Context, r Request) (Reply, error) {
	if err := c.policy.CheckURL(r.URL); err != nil {
		return Reply{}, err
	}
	var handshakeFailed atomic.Bool // handshake errors have no common type
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		TLSHandshakeDone: func(_ tls.ConnectionState, err error) { handshakeFailed.Store(err != nil) },
	})
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, r.URL, bytes.NewReader(r.Body))
	if err != nil {
		return Reply{}, fmt.Errorf("webhook: %w", err)
	}
	request.URL.RawPath, request.URL.RawQuery = escapeText(request.URL.RawPath), escapeText(request.URL.RawQuery)
	request.Header.Set("Content-Type", "application/json")
	request.Header.Set("Webhook-Signature", r.Signature)
	request.Header.Set("User-Agent", "ursula-webhook")
	response, err := c.http.Do(request)
	if err != nil {
		if err = withoutTarget(err, request.URL); handshakeFailed.Load() {
			err = fmt.Errorf("%w: %w", ErrHandshake, err)
		}
		return Reply{}, fmt.Errorf("webhook: %w", err)
	}
	defer response.Body.Close()
	if response.StatusCode < 200 || response.StatusCode > 299 {
		return Reply{}, &StatusError{response.StatusCode}
	}
	body, err := io.ReadAll(io.LimitReader(response.Body, maxAnswer))
	if err != nil {
		return Reply{}, fmt.Errorf("webhook: answer: %w", err)
	}
	var reply Reply
	if json.Unmarshal(bytes.TrimPrefix(body, []byte(textfile.BOM)), &reply) != nil {
		return Reply{}, nil
	}
	return reply, nil
}

// escapeText percent-encodes the spaces and non-ASCII bytes in a part of a URL, and keeps its
// escapes, as a browser does. net/http would send them raw in a query, and decode the other escapes
// of such a path.
func escapeText(part string) string {
	var escaped []byte
	for _, c := range []byte(part) {
		if c == ' ' || c >= utf8.RuneSelf {
			escaped = fmt.Appendf(escaped, "%%%02X", c)
		} else {
			escaped = append(escaped, c)
		}
	}
	return string(escaped)
}

// withoutTarget leaves only the origin of the URL in an error of net/http. Errors are logged and
// traced, and endpoints put their secrets in the query or the path.
func withoutTarget(err error, target *url.URL) error {
	if failed, ok := errors.AsType[*url.Error](err); ok {
		return &url.Error{Op: failed.Op, URL: target.Scheme + "://" + target.Host, Err: failed.Err}
	}
	return err
}

// Resolver resolves host names. *net.Resolver implements it.
type Resolver interface {
	LookupNetIP(ctx context.Context, network, host string) ([]netip.Addr, error)
}

// Dial connects to an address of the form "ip:port".
type Dial func(ctx context.Context, address string) (net.Conn, error)

// guard dials only addresses that the policy permits.
type guard struct {
	policy   Policy
	resolver Resolver
	connect  Dial          // nil: TCP
	timeout  time.Duration // timeout of one connection attempt
}

// dial connects to "host:port". It is the transport's DialContext, so that no connection exists
// which was not validated.
func (g guard) dial(ctx context.Context, network, target string) (net.Conn, error) {
	host, port, err := net.SplitHostPort(target)
	if err != nil {
		return nil, fmt.Errorf("webhook: dial: %w", err)
	}
	addresses, err := g.resolve(ctx, host)
	if err != nil {
		return nil, err
	}
	return g.first(ctx, network, host, port, addresses)
}

// resolve returns the addresses of host, all of them permitted.
func (g guard) resolve(ctx context.Context, host string) ([]netip.Addr, error) {
	addresses, err := g.resolver.LookupNetIP(ctx, "ip", host)
	if err != nil {
		return nil, fmt.Errorf("webhook: %w: %w", ErrUnresolved, err)
	}
	for i, address := range addresses {
		// A resolver may write IPv4 in its mapped form; it is the same address.
		addresses[i] = address.Unmap()
		if err := g.policy.checkAddress(host, addresses[i]); err != nil {
			return nil, err
		}
	}
	return addresses, nil
}

// first connects to the first address that answers.
func (g guard) first(ctx context.Context, network, host, port string, addresses []netip.Addr) (net.Conn, error) {
	connect := g.connect
	if connect == nil {
		dialer := net.Dialer{Timeout: g.timeout, ControlContext: g.control(host)}
		connect = func(ctx context.Context, address string) (net.Conn, error) {
			return dialer.DialContext(ctx, network, address)
		}
	}
	failures := []error{fmt.Errorf("webhook: %q: %w", host, ErrUnreachable)}
	for _, address := range addresses {
		conn, err := connect(ctx, net.JoinHostPort(address.String(), port))
		if err == nil {
			return conn, nil
		}
		failures = append(failures, err)
	}
	return nil, errors.Join(failures...)
}

// control validates the address once more at the socket, after every translation that the dialer
// may have made.
func (g guard) control(host string) func(context.Context, string, string, syscall.RawConn) error {
	return func(_ context.Context, _, address string, _ syscall.RawConn) error {
		target, err := netip.ParseAddrPort(address)
		if err != nil {
			return fmt.Errorf("%w: %w", ErrRejected, err)
		}
		return g.policy.checkAddress(host, target.Addr().Unmap())
	}
}
