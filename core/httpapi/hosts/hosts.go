// Package hosts protects a server without authentication from DNS rebinding.
//
// The owner of a web page can point the page's host name at any address, such as loopback. The
// browser then treats the server at that address as the page's own origin, and only the Host header
// reveals it. The package does not know which names a server has.
package hosts

import (
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"ursula/core/httpapi/async"
)

// Name returns the value of a Host header in lower case, without port, brackets and final dot.
func Name(host string) string {
	return strings.ToLower(strings.TrimSuffix((&url.URL{Host: host}).Hostname(), "."))
}

// IsLocalhost reports whether a name is localhost or below it. Browsers resolve such names
// themselves, and nobody can register one.
func IsLocalhost(name string) bool {
	return name == "localhost" || strings.HasSuffix(name, ".localhost")
}

// IsOwn reports whether a Host header has an IP address, localhost or one of names.
func IsOwn(host string, names []string) bool {
	name := Name(host)
	if IsLocalhost(name) || slices.ContainsFunc(names, func(own string) bool { return Name(own) == name }) {
		return true
	}
	_, err := netip.ParseAddr(name)
	return err == nil
}

// Filter reports whether a server answers a request with this Host header.
//
// Apply it before package proxies, because a page can send any X-Forwarded-Host to its own origin.
type Filter func(host string) bool

// Handler passes each request to next if f accepts its host, and otherwise to refuse.
func (f Filter) Handler(next, refuse http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if f(r.Host) {
			next.ServeHTTP(w, r)
		} else {
			refuse.ServeHTTP(w, r)
		}
	})
}

// Async wraps the handler of an event loop, so that it declines the requests whose host f does not
// accept. f must not block.
func (f Filter) Async(next async.Handler) async.Handler { return filtered{next, f} }

type filtered struct {
	async.Handler
	accepts Filter
}

// Prepare implements async.Handler.
func (h filtered) Prepare(response http.Header, r async.Request) async.Responder {
	if !h.accepts(r.HTTP.Host) {
		return nil
	}
	return h.Handler.Prepare(response, r)
}
