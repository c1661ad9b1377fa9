package streamcopy

import (
	"cmp"
	"fmt"
	"net/http"
	"net/url"
	"strings"
)

// spell percent-encodes only the bytes of a path that cannot be in a request line.
func spell(path string) string {
	var b strings.Builder
	for _, c := range []byte(path) {
		if c <= ' ' || c >= 0x7f || c == '?' || c == '#' {
			fmt.Fprintf(&b, "%%%02X", c)
		} else {
			b.WriteByte(c)
		}
	}
	return b.String()
}

// spelling sends the requests for one path in a given spelling. Package url encodes a whole path
// anew if it has a character such as |, and servers that compare paths as they are sent then see
// another stream.
type spelling struct {
	next            http.RoundTripper
	path, spelledAs string
}

// withSpelling returns a client that sends u.RawPath as it is.
func withSpelling(c *http.Client, u *url.URL) *http.Client {
	spelled := *c
	spelled.Transport = spelling{cmp.Or(c.Transport, http.DefaultTransport), u.Path, u.RawPath}
	return &spelled
}

// RoundTrip implements http.RoundTripper.
func (s spelling) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Path != s.path { // an extension of Ursula, which decodes paths
		return s.next.RoundTrip(r)
	}
	spelled := r.Clone(r.Context())
	spelled.URL.Opaque = s.spelledAs
	if t, ok := s.next.(*http.Transport); ok && t.Proxy != nil && r.URL.Scheme == "http" {
		// RoundTrip returns the error.
		if proxy, _ := t.Proxy(r); proxy != nil && strings.HasPrefix(proxy.Scheme, "http") {
			spelled.URL.Opaque = "//" + r.URL.Host + s.spelledAs
		}
	}
	return s.next.RoundTrip(spelled)
}
