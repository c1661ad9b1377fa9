package lambda

import (
	"bytes"
	"compress/gzip"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"ursula/core/httpapi/problem"
)

// bypass does not change what a read means, but the load balancer sends no request with a live
// parameter to the function.
const bypass = "live=false"

// mayRedirect is false for a request that has reached the function despite a live parameter, so
// redirects never loop.
func mayRedirect(r *http.Request) bool {
	return r.Method == http.MethodGet && !r.URL.Query().Has("live")
}

// writeTooLarge answers a request whose response a load balancer would not take. The Location is
// only a query, so the client keeps its origin, and with it its credentials, and the path that it
// uses behind a proxy.
func writeTooLarge(w http.ResponseWriter, r *http.Request) {
	p := problem.Problem{Status: http.StatusBadGateway, Code: "response-too-large",
		Detail: "a load balancer takes at most 1 MB from a Lambda function: "}
	if mayRedirect(r) {
		w.Header().Set("Location", "?"+strings.TrimPrefix(r.URL.RawQuery+"&"+bypass, "&"))
		p.Status = http.StatusTemporaryRedirect
		p.Detail += "follow the redirect, or read with " + bypass
	} else {
		p.Detail += "it must send only GET without live to the function"
	}
	problem.Write(w, p)
}

// cutsLine reports whether MaxBalanced, rather than the client's limit, has ended a page inside its
// first line. The SDK's worker raises max_bytes until it gets a whole line, and would take that
// part for a job.
func (b *buffered) cutsLine(r *http.Request) bool {
	asked, _ := strconv.ParseInt(r.URL.Query().Get("max_bytes"), 10, 64) // 0 if absent
	if asked <= MaxBalanced || b.status != http.StatusOK || !hasLines(b.header.Get("Content-Type")) {
		return false
	}
	text := b.body
	if b.header.Get("Content-Encoding") == "gzip" {
		decoded, err := gzip.NewReader(bytes.NewReader(text))
		if err != nil {
			return false
		}
		// The client will report any damage.
		text, _ = io.ReadAll(io.LimitReader(decoded, MaxBalanced))
	}
	// A page ends between characters.
	return len(text) > MaxBalanced-utf8.UTFMax && bytes.IndexByte(text, '\n') < 0
}

func hasLines(contentType string) bool {
	types := []string{"text/", "application/ndjson", "application/x-ndjson", "application/jsonl", "application/x-jsonl"}
	return slices.ContainsFunc(types, func(prefix string) bool { return strings.HasPrefix(strings.ToLower(contentType), prefix) })
}
