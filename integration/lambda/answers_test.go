package lambda_test

import (
	"net/http"
	"slices"
	"strings"
	"testing"
)

// may are headers that may differ: those of the connection, and what depends on the moment.
var may = []string{"Date", "Content-Length", "Connection", "Transfer-Encoding", "Stream-Cursor", "Age", "Stream-Up-To-Date"}

// deep is a stream that only the root of its bucket can name.
const deep = "/v1/buckets/docs/stream/rooms/of/ann"

// same compares the answers of a node and of a function.
func same(t *testing.T, r request, front string, want, got answer) {
	t.Helper()
	if got.status != want.status || got.body != want.body {
		t.Errorf("%s %s through %s: %d %.200q, want %d %.200q", r.method, r.target, front, got.status, got.body, want.status, want.body)
	}
	for _, name := range may {
		want.header.Del(name)
		got.header.Del(name)
	}
	for name := range want.header {
		if a, b := values(want.header, name), values(got.header, name); a != b {
			t.Errorf("%s %s through %s: %s is %q, want %q", r.method, r.target, front, name, b, a)
		}
	}
	for name := range got.header {
		if want.header[name] == nil {
			t.Errorf("%s %s through %s: %s is %q", r.method, r.target, front, name, got.header[name])
		}
	}
}

// values joins the values of a header, as proxies may do.
func values(header http.Header, name string) string {
	list := strings.Split(strings.Join(header[name], ","), ",")
	for i := range list {
		list[i] = strings.TrimSpace(list[i])
	}
	slices.Sort(list)
	return strings.Join(list, ", ")
}

// answersLikeANode sends the same requests to a node, and through all that can stand before a
// function.
func answersLikeANode(c client, f *function, node string) {
	const at, page = "/v1/stream/", "https://app.example"
	behind := far(c.send(node, request{method: "HEAD", target: at + "large"}))
	tag := c.send(node, request{method: "GET", target: at + "json?max_bytes=20"}).header.Get("Etag")
	for _, r := range []request{
		{method: "GET", target: at + "a%2Fb%20c/%C3%BC?max_bytes=4"},
		{method: "GET", target: at + "json?max_bytes=9"},
		{method: "GET", target: at + "json?offset=%2D1&max_bytes=1%30"},
		{method: "GET", target: at + "json?max_bytes=20", header: []string{"If-None-Match", `"a", ` + tag}},
		{method: "GET", target: at + "json?max_bytes=20", header: []string{"Origin", page}},
		{method: "GET", target: at + "json?max_bytes=20", header: []string{"Accept-Encoding", "gzip"}},
		{method: "GET", target: at + "json?max_bytes=0"},
		{method: "GET", target: at + "large?max_bytes=100000&offset=" + behind},
		{method: "GET", target: at + "json"},
		{method: "GET", target: at + "json?offset=now"},
		{method: "GET", target: at + "json?offset=-1&live=long-poll"},
		{method: "GET", target: at + "none?max_bytes=9"},
		{method: "GET", target: at + "__ds/none"},
		{method: "GET", target: "/v1/streams/json?max_bytes=9"},
		{method: "GET", target: deep + "?max_bytes=2"},
		{method: "GET", target: "/v1/buckets/docs/stream/__ds/jwks.json"},
		{method: "HEAD", target: at + "large"},
		{method: "HEAD", target: at + "json"},
		{method: "HEAD", target: at + "none"},
		{method: "POST", target: at + "json", body: `{"n":`, header: []string{"Content-Type", "application/json"}},
		{method: "POST", target: at + "large", body: "\xff\x00", header: binary},
		{method: "PATCH", target: at + "json"},
		{method: "OPTIONS", target: at + "json", header: []string{"Origin", page, "Access-Control-Request-Method", "PUT", "Access-Control-Request-Headers", "x-a, x-b"}},
		{method: "GET", target: "/nothing"},
		{method: "GET", target: at + "json?max_bytes=9", header: []string{"Authorization", "Bearer other"}},
		{method: "GET", target: at + "json?max_bytes=9&token=" + c.token, header: []string{"Authorization", ""}},
	} {
		want := c.send(node, r)
		for front, base := range map[string]string{"a load balancer": f.balancer, "one without multi-value headers": f.single, "the URL": f.url} {
			same(c.T, r, front, answer{want.status, want.header.Clone(), want.body}, c.send(base, r))
		}
	}
	for i, base := range []string{f.balancer, f.single, f.url} {
		name := at + "new" + string(rune('a'+i))
		c.expect(base, request{method: "PUT", target: name, body: "\xff", header: binary}, http.StatusCreated)
		c.expect(base, request{method: "POST", target: name, body: "\x00", header: binary}, http.StatusNoContent)
		if got := c.expect(base, request{method: "GET", target: name}, http.StatusOK); got.body != "\xff\x00" || got.header.Get("Stream-Up-To-Date") != "true" {
			c.Errorf("read back %q, %v", got.body, got.header)
		}
	}
	c.expect(f.balancer, request{method: "GET", target: at + "large"}, http.StatusTemporaryRedirect)
}

// readsAlone reads with a function that reaches no node.
func readsAlone(c client, f *function, large []byte) {
	const at = "/v1/stream/"
	if got := c.expect(f.balancer, request{method: "GET", target: at + "large?max_bytes=9000000"}, http.StatusOK); got.body != string(large[:700<<10]) {
		c.Errorf("a load balancer gets %d bytes", len(got.body))
	}
	got := c.expect(f.url, request{method: "GET", target: at + "large"}, http.StatusOK)
	if got.body != string(large) || got.header.Get("Stream-Closed") != "true" {
		c.Errorf("the URL streams %d bytes, %v", len(got.body), got.header)
	}
	if got := c.expect(f.url, request{method: "GET", target: at + "json?max_bytes=100"}, http.StatusOK); got.header.Get("Stream-Up-To-Date") != "" || got.header.Get("Age") == "" {
		c.Errorf("an open stream is up to date: %v", got.header)
	}
	for _, r := range []request{
		{method: "GET", target: at + "json"}, {method: "HEAD", target: at + "json"}, {method: "GET", target: at + "json?offset=now&max_bytes=5"},
		{method: "POST", target: at + "json", body: "1"}, {method: "GET", target: at + "json?live=sse&offset=-1"},
	} {
		for _, base := range []string{f.balancer, f.url} {
			if got := c.expect(base, r, http.StatusServiceUnavailable); got.header.Get("Retry-After") == "" {
				c.Errorf("%s %s: no Retry-After", r.method, r.target)
			}
		}
	}
	c.Logf("the function takes %d MB of memory", f.memory(c.T)>>20)
	if f.memory(c.T) > 64<<20 {
		c.Errorf("the function takes %d MB", f.memory(c.T)>>20)
	}
}
