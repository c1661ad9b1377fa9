// Package redirect is the redirect policy of HTTP clients that send credentials.
//
// The policy of net/http forwards Authorization to other ports, schemes and subdomains, repeats the
// previous URL with its query in Referer, and turns a write into a GET, whose success would then
// pass for that of the write.
package redirect

import (
	"cmp"
	"fmt"
	"net/http"
	"net/url"
	"strings"
)

// maxRequests limits a chain of redirects, as net/http does.
const maxRequests = 10

// Confine returns a copy of client that sends credentials only to the origin of the first request.
// It does not follow a redirect that changes the method: the caller gets that 3xx response. The
// client's own CheckRedirect still applies.
func Confine(client *http.Client) *http.Client {
	confined, check := *client, client.CheckRedirect
	confined.CheckRedirect = func(next *http.Request, via []*http.Request) error {
		if next.Method != via[0].Method {
			return http.ErrUseLastResponse
		}
		if LeftOrigin(next) {
			for _, name := range []string{"Authorization", "Cookie", "Referer"} {
				next.Header.Del(name)
			}
		}
		if check != nil {
			return check(next, via)
		}
		if len(via) >= maxRequests {
			return fmt.Errorf("stopped after %d redirects", maxRequests)
		}
		return nil
	}
	return &confined
}

// LeftOrigin reports whether any redirect that led to r went to another origin. Coming back does
// not count, because the other origin has then chosen the URL.
func LeftOrigin(r *http.Request) bool {
	for ; r != nil && r.Response != nil; r = r.Response.Request {
		if before := r.Response.Request; before == nil || !SameOrigin(before.URL, r.URL) {
			return true
		}
	}
	return false
}

// Explain describes how a redirect may have caused an error response. It returns "" if none was
// involved.
func Explain(refusal *http.Response) string {
	if to, err := refusal.Location(); err == nil && refusal.StatusCode/100 == 3 {
		return "the redirect to " + to.Scheme + "://" + to.Host + " was not followed; use that address"
	}
	if r := refusal.Request; LeftOrigin(r) {
		return "the request was redirected to " + r.URL.Scheme + "://" + r.URL.Host + ", and credentials are not sent to another origin"
	}
	return ""
}

// SameOrigin reports whether two URLs have the same scheme, host and port.
func SameOrigin(a, b *url.URL) bool {
	return a.Scheme == b.Scheme && strings.EqualFold(a.Hostname(), b.Hostname()) && port(a) == port(b)
}

func port(u *url.URL) string {
	if u.Scheme == "https" {
		return cmp.Or(u.Port(), "443")
	}
	return cmp.Or(u.Port(), "80")
}
