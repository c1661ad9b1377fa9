package proxies_test

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"ursula/core/httpapi/proxies"
)

func TestOriginalRequests(t *testing.T) {
	trusted, err := proxies.Parse("10.0.0.0/16, 127.0.0.1,fd00::/8")
	if err != nil {
		t.Fatal(err)
	}
	const peer = "10.0.3.4:1000"
	for _, c := range []struct {
		name, from string
		headers    []string
		want       string // address, scheme and host
	}{
		{"a stranger", "192.0.2.1:1000", []string{"X-Forwarded-For", "198.51.100.1", "X-Forwarded-Proto", "https", "X-Forwarded-Host", "x",
			"Forwarded", "for=198.51.100.1"}, "192.0.2.1:1000  streams"},
		{"a proxy that tells nothing", peer, nil, "10.0.3.4:1000  streams"},
		{"a load balancer", peer, []string{"X-Forwarded-For", "198.51.100.1", "X-Forwarded-Proto", "https"}, "198.51.100.1:0 https streams"},
		{"a client that lies", peer, []string{"X-Forwarded-For", "1.1.1.1, 198.51.100.1", "X-Forwarded-Proto", "http, https"}, "198.51.100.1:0 https streams"},
		{"two proxies", peer, []string{"X-Forwarded-For", "198.51.100.1, 10.0.9.9", "X-Forwarded-Host", "a.example:8443"}, "198.51.100.1:0  a.example:8443"},
		{"only proxies", peer, []string{"X-Forwarded-For", "10.0.9.9"}, "10.0.3.4:1000  streams"},
		{"an address with a port", peer, []string{"X-Forwarded-For", "[2001:db8::1]:99"}, "[2001:db8::1]:0  streams"},
		{"no address", peer, []string{"X-Forwarded-For", "198.51.100.1, unknown"}, "10.0.3.4:1000  streams"},
		{"no scheme or host", peer, []string{"X-Forwarded-Proto", "file", "X-Forwarded-Host", "a/b"}, "10.0.3.4:1000  streams"},
		{"an IPv4 proxy on an IPv6 socket", "[::ffff:127.0.0.1]:5", []string{"X-Forwarded-Proto", "HTTPS"}, "[::ffff:127.0.0.1]:5 https streams"},
		{"RFC 7239", peer, []string{"Forwarded", `for=1.1.1.1, For="[2001:db8::1]:47011";proto=https;host="a.example", for=10.0.1.1`}, "[2001:db8::1]:0 https a.example"},
		{"RFC 7239 without a port", peer, []string{"Forwarded", `for="[2001:db8::1]"`}, "[2001:db8::1]:0  streams"},
		{"a client's Forwarded", peer, []string{"Forwarded", "for=1.1.1.1;host=x", "X-Forwarded-For", "198.51.100.1"}, "198.51.100.1:0  streams"},
	} {
		r := httptest.NewRequest(http.MethodGet, "/a", nil)
		r.RemoteAddr, r.Host = c.from, "streams"
		for i := 0; i < len(c.headers); i += 2 {
			r.Header.Set(c.headers[i], c.headers[i+1])
		}
		got := ""
		trusted.Handler(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			got = r.RemoteAddr + " " + r.URL.Scheme + " " + r.Host
		})).ServeHTTP(httptest.NewRecorder(), r)
		if got != c.want {
			t.Errorf("%s: %q, want %q", c.name, got, c.want)
		}
	}
}

func TestParse(t *testing.T) {
	for _, wrong := range []string{"10.0.0.0/33", "proxy.internal", "10.0.0.1:80", "10.0.0"} {
		if got, err := proxies.Parse(wrong); err == nil {
			t.Errorf("%q is %v", wrong, got)
		}
	}
}
