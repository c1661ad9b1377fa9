package cdn

import (
	"crypto/tls"
	"io"
	"net/http"
	"strings"
	"testing"

	"ursula/integration/front"
	"ursula/integration/lib/wire"
)

// example is a proxy as the manual configures it.
type example struct {
	name  string
	start func(t testing.TB, listen string, servers ...front.Server) string
}

func examples() []example {
	return []example{
		{"varnish", front.Varnish}, {"caching-nginx", front.CachingNginx},
		{"nginx", front.Rules{}.Nginx}, {"haproxy", front.Rules{}.HAProxy}, {"caddy", front.ExampleCaddy},
	}
}

// visitor sends requests through a proxy, and follows no redirect by itself.
type visitor struct {
	t         *testing.T
	transport *http.Transport
	bearer    string
}

func newVisitor(t *testing.T, http2 bool) visitor {
	transport := &http.Transport{ForceAttemptHTTP2: http2, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}
	t.Cleanup(transport.CloseIdleConnections)
	return visitor{t: t, transport: transport}
}

func (v visitor) request(method, url, body string, fields ...wire.Field) *http.Request {
	v.t.Helper()
	request, err := http.NewRequestWithContext(v.t.Context(), method, url, strings.NewReader(body))
	if err != nil {
		v.t.Fatal(err)
	}
	if body != "" {
		request.Header.Set("Content-Type", "application/json")
	}
	if v.bearer != "" {
		request.Header.Set("Authorization", "Bearer "+v.bearer)
	}
	for _, field := range fields {
		request.Header.Add(field.Name, field.Value)
	}
	return request
}

func (v visitor) send(request *http.Request) wire.Reply {
	v.t.Helper()
	response, err := v.transport.RoundTrip(request)
	if err != nil {
		v.t.Fatalf("%s %.200s: %v", request.Method, request.URL, err)
	}
	defer response.Body.Close()
	content, err := io.ReadAll(response.Body)
	if err != nil {
		v.t.Fatalf("%s %.200s: %v", request.Method, request.URL, err)
	}
	return wire.Reply{Status: response.StatusCode, Header: response.Header, Body: content}
}

func (v visitor) expect(status int, method, url, body string, fields ...wire.Field) wire.Reply {
	v.t.Helper()
	reply := v.send(v.request(method, url, body, fields...))
	if reply.Status != status {
		v.t.Fatalf("%s %.200s: %v, want %d", method, url, reply, status)
	}
	return reply
}

// isFromServer tells a response of the server from one that a proxy has made.
func isFromServer(reply wire.Reply) bool { return reply.Header.Get("X-Content-Type-Options") != "" }
