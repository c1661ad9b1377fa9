package control

import (
	"net"
	"net/http"
	"strings"
)

// base returns the absolute URL of the control root, for callbacks and the key set. Webhook
// receivers send their tokens there and trust its keys, so no client may choose the host:
// Host and X-Forwarded headers do not count.
func (h *handler) base(r *http.Request) string {
	if h.options.PublicURL != "" {
		return strings.TrimSuffix(h.options.PublicURL, "/") + Root
	}
	scheme, host := "http://", Arrival(r)
	if h.options.TLS {
		scheme = "https://"
	}
	if h.options.Proxied {
		host = r.Host
	}
	return scheme + host + Root
}

// Arrival returns the local address of the request's connection. For a client on the same
// machine that used the name localhost, it returns that name.
func Arrival(r *http.Request) string {
	address, _ := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	if address == nil {
		return "localhost"
	}
	_, port, err := net.SplitHostPort(address.String())
	if local := "localhost:" + port; err == nil && address.IP.IsLoopback() && r.Host == local {
		return local
	}
	return address.String()
}
