package lambda

import (
	"bytes"
	"context"
	"encoding/base64"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/aws/aws-lambda-go/events"
)

// request holds the fields that both kinds of events have. Path and query are as the client sent
// them, with percent-encoding.
type request struct {
	method, path, query string

	header  http.Header
	peer    string // address of the client, or of the last proxy before AWS
	body    string
	encoded bool // the body is in base64
}

// http returns the request as a server gets it.
func (e *request) http(ctx context.Context) (*http.Request, error) {
	body := []byte(e.body)
	if e.encoded {
		var err error
		if body, err = base64.StdEncoding.DecodeString(e.body); err != nil {
			return nil, fmt.Errorf("body: %w", err)
		}
	}
	// httputil.ReverseProxy aborts a response only if it runs under a server. It does so with a
	// panic, which Handler recovers.
	ctx = context.WithValue(ctx, http.ServerContextKey, new(http.Server))
	r, err := http.NewRequestWithContext(ctx, e.method, "/", bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	r.RequestURI = e.path
	if e.query != "" {
		r.RequestURI += "?" + e.query
	}
	if r.URL, err = url.ParseRequestURI(r.RequestURI); err != nil {
		return nil, err
	}
	r.Header, r.RemoteAddr, r.Host = e.header, e.peer, e.header.Get("Host")
	r.URL.Scheme = strings.ToLower(e.header.Get("X-Forwarded-Proto")) // AWS sets it
	r.Header.Del("Host")
	return r, nil
}

// fromBalancer converts an event. Depending on the target group's settings, that has all values of
// a header or parameter, or only the last.
func fromBalancer(e *events.ALBTargetGroupRequest) *request {
	r := &request{method: e.HTTPMethod, path: e.Path, body: e.Body, encoded: e.IsBase64Encoded, header: make(http.Header)}
	add(r.header, e.Headers)
	for name, values := range e.MultiValueHeaders {
		r.header[http.CanonicalHeaderKey(name)] = values
	}
	r.query = rawQuery(e)
	proxies := strings.Split(strings.Join(r.header["X-Forwarded-For"], ","), ",")
	r.peer = strings.TrimSpace(proxies[len(proxies)-1])
	return r
}

// rawQuery rebuilds the query, which the balancer has split into pairs without decoding them.
func rawQuery(e *events.ALBTargetGroupRequest) string {
	var pairs []string
	for name, value := range e.QueryStringParameters {
		pairs = append(pairs, name+"="+value)
	}
	for name, values := range e.MultiValueQueryStringParameters {
		for _, value := range values {
			pairs = append(pairs, name+"="+value)
		}
	}
	slices.Sort(pairs) // the order is lost, but equal requests stay equal
	return strings.Join(pairs, "&")
}

// fromURL converts an event. It drops Accept-Encoding, because Lambda would decompress the
// response.
func fromURL(e *events.LambdaFunctionURLRequest) *request {
	r := &request{
		method: e.RequestContext.HTTP.Method, path: e.RawPath, query: e.RawQueryString, header: make(http.Header),
		peer: e.RequestContext.HTTP.SourceIP, body: e.Body, encoded: e.IsBase64Encoded,
	}
	add(r.header, e.Headers)
	r.header.Del("Accept-Encoding")
	return r
}

func add(header http.Header, values map[string]string) {
	for name, value := range values {
		header.Set(name, value)
	}
}
