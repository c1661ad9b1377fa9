package httpapi

import (
	"net/http"
	"slices"
	"strings"

	"ursula/core/httpapi/origins"
)

// readOrigins decides from which origins a browser's scripts may read responses (CORS).
type readOrigins struct {
	// only is the value of Access-Control-Allow-Origin if it is the same for all requests, or nil.
	only        []string
	several     origins.Set // request origins to echo in the response if only is nil
	credentials bool
}

func newReadOrigins(allowed []string, credentials bool) readOrigins {
	rs := readOrigins{several: origins.NewSet(allowed...), credentials: credentials}
	if slices.Equal(allowed, []string{AllOrigins}) {
		rs.only = allowed
	} else if origin, ok := rs.several.Only(); ok {
		rs.only = []string{origin}
	}
	return rs
}

func (rs *readOrigins) set(head http.Header, r *http.Request) {
	allowed := rs.only
	if allowed == nil {
		vary(head, byOrigin)
		origin, _ := header(r.Header, "Origin")
		if !rs.several.Contains(origin) {
			return
		}
		allowed = []string{origin}
	}
	head[hAllowOrigin] = allowed
	head[hExposeHeaders] = exposed
	if rs.credentials {
		head["Access-Control-Allow-Credentials"] = yes
	}
}

// preflight answers a browser's CORS preflight. It allows whichever request headers the browser
// asks for. A fixed list would not do, because web pages also send arbitrary headers for tracing
// libraries and proxies.
func preflight(w http.ResponseWriter, r *http.Request) error {
	head := w.Header()
	head["Access-Control-Allow-Methods"] = corsMethods
	head["Access-Control-Allow-Headers"] = []string{requestHeaders}
	if asked := strings.Join(r.Header["Access-Control-Request-Headers"], ","); isFieldList(asked) {
		head["Access-Control-Allow-Headers"] = []string{asked}
	}
	head["Access-Control-Max-Age"] = []string{"86400"}
	vary(head, byRequestHeaders)
	head["Allow"] = allow
	w.WriteHeader(http.StatusNoContent)
	return nil
}

// maxFieldList is the maximum length, in bytes, of the list of header names that the response to a
// CORS preflight copies from the request.
const maxFieldList = 4 << 10

// isFieldList reports whether text is a non-empty list of header names.
func isFieldList(text string) bool {
	if len(text) > maxFieldList || strings.Trim(text, ", ") == "" {
		return false
	}
	return strings.IndexFunc(text, func(c rune) bool {
		letter := 'a' <= c|0x20 && c|0x20 <= 'z'
		return !letter && !strings.ContainsRune("0123456789-_.!#$%&'*+^`|~, ", c)
	}) < 0
}
