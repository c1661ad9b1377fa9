package access

import (
	"net/http"
	"net/url"
	"strings"
)

// Credential returns the token of a request, or "" without one: that of an
// "Authorization: Bearer" header, otherwise the query parameter "token", which is for
// clients that cannot set headers (EventSource).
func Credential(r *http.Request) string {
	scheme, token, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	if strings.EqualFold(scheme, "Bearer") {
		return strings.TrimSpace(token)
	}
	return QueryToken(r.URL.RawQuery)
}

// QueryToken returns the decoded value of a query's first parameter "token", or "" without one.
func QueryToken(query string) string {
	before, after, found := cutToken(query)
	if !found {
		return ""
	}
	token, _ := url.QueryUnescape(query[len(before) : len(query)-len(after)]) // "" is not valid
	return token
}

// cutToken returns what is before and after the value of the query's first token.
func cutToken(query string) (before, after string, found bool) {
	const name = "token="
	start := 0
	if !strings.HasPrefix(query, name) {
		if start = strings.Index(query, "&"+name) + 1; start == 0 {
			return "", "", false
		}
	}
	start += len(name)
	end := strings.IndexByte(query[start:], '&')
	if end < 0 {
		end = len(query) - start
	}
	return query[:start], query[start+end:], true
}
