// Package proxies restores the client's address, scheme and host in requests that came through
// trusted proxies.
//
// Proxies report these values in X-Forwarded-For, -Proto and -Host, or in Forwarded (RFC 7239).
// Anybody can send these headers, so they count only if the connection comes from an address that
// the operator trusts. If several schemes or hosts are reported, the last one is used, because the
// nearest proxy added it. If several addresses are reported, the client's is the last one that does
// not belong to a trusted proxy.
//
// Handlers find the result in RemoteAddr, URL.Scheme and Host, and never read the headers.
package proxies

import (
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"ursula/core/httpapi/async"
)

// Trusted lists the networks of the proxies that the operator trusts.
type Trusted []netip.Prefix

// Parse parses a comma-separated list of networks or addresses. An empty text trusts no proxy.
func Parse(text string) (trusted Trusted, err error) {
	for part := range strings.SplitSeq(text, ",") {
		part = strings.TrimSpace(part)
		if part == "" {
			continue
		}
		network, err := netip.ParsePrefix(part)
		if address, single := netip.ParseAddr(part); single == nil {
			network, err = address.Prefix(address.BitLen())
		}
		if err != nil {
			return nil, fmt.Errorf("%q is neither a network such as 10.0.0.0/16 nor an address", part)
		}
		trusted = append(trusted, network.Masked())
	}
	return trusted, nil
}

// Handler wraps a handler so that requests from trusted proxies have the original client's address,
// scheme and host. If no network is trusted, it returns the given handler unchanged.
func (t Trusted) Handler(next http.Handler) http.Handler {
	if len(t) == 0 {
		return next
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { next.ServeHTTP(w, t.restore(r)) })
}

// Async is like Trusted.Handler, but wraps the handler of an event loop.
func (t Trusted) Async(next async.Handler) async.Handler {
	if len(t) == 0 {
		return next
	}
	return restoring{next, t}
}

type restoring struct {
	async.Handler
	trusted Trusted
}

// Prepare implements async.Handler.
func (h restoring) Prepare(response http.Header, r async.Request) async.Responder {
	r.HTTP = h.trusted.restore(r.HTTP)
	return h.Handler.Prepare(response, r)
}

// restore returns the client's original request if r comes from a trusted proxy, and otherwise r.
func (t Trusted) restore(r *http.Request) *http.Request {
	if t.Sent(r) {
		return t.original(r)
	}
	return r
}

// Sent reports whether r.RemoteAddr is in one of the networks. It reads no header.
func (t Trusted) Sent(r *http.Request) bool {
	peer, err := netip.ParseAddrPort(r.RemoteAddr)
	return err == nil && t.contains(peer.Addr())
}

func (t Trusted) contains(address netip.Addr) bool {
	address = address.Unmap()
	return slices.ContainsFunc(t, func(network netip.Prefix) bool { return network.Contains(address) })
}

// original returns a copy of r with the address, scheme and host that the proxies report. Values
// that they omit are unchanged.
func (t Trusted) original(r *http.Request) *http.Request {
	from := parseForwarded(r.Header)
	original := r.WithContext(r.Context())
	if client := t.client(from.addresses); client.IsValid() {
		// Proxies do not report the port.
		original.RemoteAddr = net.JoinHostPort(client.String(), "0")
	}
	if from.scheme == "http" || from.scheme == "https" {
		target := *r.URL
		target.Scheme = from.scheme
		original.URL = &target
	}
	if from.host == "" {
		return original
	}
	if u, err := url.Parse("//" + from.host); err == nil && u.Host == from.host {
		original.Host = from.host
	}
	return original
}

// client picks the client's address from a list of forwarded addresses. That is the last one that
// does not belong to a trusted proxy, because the client can forge all earlier ones. The result is
// the zero address if there is no such address, or if it is malformed.
func (t Trusted) client(addresses []string) netip.Addr {
	for _, text := range slices.Backward(addresses) {
		address, err := netip.ParseAddr(text)
		if withPort, e := netip.ParseAddrPort(text); e == nil {
			address, err = withPort.Addr(), nil
		}
		if err != nil {
			return netip.Addr{}
		}
		if !t.contains(address) {
			return address.Unmap()
		}
	}
	return netip.Addr{}
}
