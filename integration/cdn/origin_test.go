package cdn

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"testing"

	"ursula/integration/lib/wire"
)

// origin is what a cache takes for the server. It counts the requests, and passes each on to
// the server that has its stream. After a first request with the parameter
// together=N, which servers do not know, the same ones wait until N more have come.
type origin struct {
	address string
	proxies map[string]http.Handler // by the first segment of the stream's name, or by its bucket
	mu      sync.Mutex
	more    sync.Cond
	seen    map[string]int // requests by path and query
	all     int
}

func newOrigin(t *testing.T, servers map[string]string) *origin {
	o := &origin{seen: make(map[string]int), proxies: make(map[string]http.Handler)}
	o.more.L = &o.mu
	for name, server := range servers {
		target, err := url.Parse(server)
		if err != nil {
			t.Fatal(err)
		}
		o.proxies[name] = &httputil.ReverseProxy{FlushInterval: -1, Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(target) }}
	}
	behind := httptest.NewServer(o)
	t.Cleanup(behind.Close)
	o.address = strings.TrimPrefix(behind.URL, "http://")
	return o
}

// ServeHTTP implements http.Handler.
func (o *origin) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	o.mu.Lock()
	o.seen[r.URL.RequestURI()]++
	o.all++
	o.mu.Unlock()
	o.more.Broadcast()
	if n, err := strconv.Atoi(r.URL.Query().Get("together")); err == nil && o.requests(r.URL.RequestURI()) > 1 {
		o.await(r.URL.RequestURI(), 1+n)
	}
	server, _, _ := strings.Cut(strings.TrimLeft(strings.TrimPrefix(r.URL.Path, wire.Root), "/"), "/")
	o.proxies[server].ServeHTTP(w, r)
}

// requests is how many came for a path and query, or for all with "".
func (o *origin) requests(target string) int {
	o.mu.Lock()
	defer o.mu.Unlock()
	if target == "" {
		return o.all
	}
	return o.seen[target]
}

// await returns when n requests for a path and query have come.
func (o *origin) await(target string, n int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for o.seen[target] < n {
		o.more.Wait()
	}
}
