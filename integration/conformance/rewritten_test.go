package conformance

import (
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"testing"
)

const builtIn, inBucket = "/v1/stream/", "/suite/"

// rewritten returns the URL of a proxy that has the streams of a bucket where the suite looks for
// streams.
func rewritten(t testing.TB, server string) string {
	t.Helper()
	target, err := url.Parse(server)
	if err != nil {
		t.Fatal(err)
	}
	quiet := log.New(io.Discard, "", 0) // clients leave their live reads
	proxy := httptest.NewServer(&httputil.ReverseProxy{
		ErrorLog: quiet,
		Rewrite: func(r *httputil.ProxyRequest) {
			r.SetURL(target)
			r.Out.Host = r.In.Host // the host of the URL in Location
			r.Out.URL.Path = strings.Replace(r.Out.URL.Path, builtIn, inBucket, 1)
			r.Out.URL.RawPath = strings.Replace(r.Out.URL.RawPath, builtIn, inBucket, 1)
			move(r.Out.Header, "Stream-Forked-From", builtIn, inBucket)
		},
		ModifyResponse: func(r *http.Response) error {
			move(r.Header, "Location", inBucket, builtIn)
			return nil
		},
	})
	t.Cleanup(proxy.Close)
	return proxy.URL
}

func move(header http.Header, name, from, to string) {
	if value := header.Get(name); value != "" {
		header.Set(name, strings.Replace(value, from, to, 1))
	}
}
