package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"strings"
	"sync/atomic"
	"unicode"
)

// route records where the transport has connected for a request. Unlike a second call of
// Transport.Proxy, that is right for a wrapped transport too, and has no credentials.
type route struct{ address atomic.Pointer[string] }

func (r *route) trace(ctx context.Context) context.Context {
	record := func(address string) { r.address.Store(&address) }
	return httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GetConn: record})
}

// proxy returns the host and port of the proxy that the request for target went to, or "".
func (r *route) proxy(target *url.URL) string {
	dialed := r.address.Load()
	if dialed == nil {
		return ""
	}
	// An international name is dialed in Punycode, and would look like another host.
	international := strings.ContainsFunc(target.Host, func(c rune) bool { return c > unicode.MaxASCII })
	if international || strings.EqualFold(*dialed, directAddress(target)) {
		return ""
	}
	return *dialed
}

// directAddress returns the host and port that a request for target dials without a proxy.
func directAddress(target *url.URL) string {
	defaultPort := "80"
	if target.Scheme == "https" {
		defaultPort = "443"
	}
	return net.JoinHostPort(target.Hostname(), cmp.Or(target.Port(), defaultPort))
}

// explain adds the proxy to an error of http.Client.Do.
func (r *route) explain(err error, target *url.URL) error {
	if failed, ok := errors.AsType[*url.Error](err); ok {
		if last, invalid := url.Parse(failed.URL); invalid == nil { // differs after a redirect
			target = last
		}
	}
	return withProxy(err, r.proxy(target))
}

// proxyOf returns the proxy of a response of Stream.exchange, or "".
func proxyOf(resp *http.Response) string {
	if body, ok := resp.Body.(*watchedBody); ok {
		return body.proxy
	}
	return ""
}

const throughProxy = "sent through the proxy "

func withProxy(err error, proxy string) error {
	if proxy == "" {
		return err
	}
	return fmt.Errorf("%w (%s%s)", err, throughProxy, proxy)
}
