package httpapi

import (
	"fmt"
	"net/http"
	"net/url"

	"ursula/core/httpapi/access"
	"ursula/core/stream"
)

// StreamOf returns the stream that a URL names, either itself or through one of its subresources.
func StreamOf(u *url.URL) (stream.Name, error) {
	t, err := parseTarget(u)
	if err != nil {
		return "", err
	}
	if t.name == "" || t.part == partTransaction {
		return "", fmt.Errorf("%.200q is not the path of a stream", u.EscapedPath())
	}
	return t.name, nil
}

// tokenQuery returns the query with which a link stays usable for a client that sent its token in the URL, or "".
// A token from the Authorization header is never copied into a URL. No cache may store the response.
func tokenQuery(r *http.Request) string {
	token := access.QueryToken(r.URL.RawQuery)
	if token == "" {
		return ""
	}
	return "token=" + url.QueryEscape(token)
}

// setLocation sets the URL of a stream that the request has created. It keeps the token only if that belongs to a signed
// URL: backends pass this URL on to their users, and any other token would open more than this stream.
func setLocation(head http.Header, r *http.Request, base string, t target) {
	location := base + t.url
	if t.signed && access.QueryToken(r.URL.RawQuery) == access.Credential(r) { // not if it came in the header
		location += "?" + tokenQuery(r)
		head["Cache-Control"] = noStore
	}
	head["Location"] = []string{location}
}
