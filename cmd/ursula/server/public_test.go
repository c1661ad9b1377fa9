package server

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"testing"

	"ursula/integration/lib/certificate"
	"ursula/integration/lib/harness"
)

// speaking returns a client of one version of HTTP, on connections that end with the test.
func speaking(t *testing.T, version int, trust *tls.Config) *http.Client {
	protocols := new(http.Protocols)
	protocols.SetHTTP1(version == 1)
	protocols.SetHTTP2(version == 2)
	transport := &http.Transport{Protocols: protocols, TLSClientConfig: trust}
	t.Cleanup(transport.CloseIdleConnections)
	return &http.Client{Transport: transport}
}

// ask sends a request and returns the response, whose body the test closes.
func ask(t *testing.T, c *http.Client, method, url, body string, headers ...string) *http.Response {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set("Content-Type", "text/plain")
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	response, err := c.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { response.Body.Close() })
	return response
}

func text(t *testing.T, response *http.Response) string {
	t.Helper()
	body, err := io.ReadAll(response.Body)
	if err != nil {
		t.Fatal(err)
	}
	return string(body)
}

// TestTLS writes, reads and follows a stream by both versions of HTTP, and then replaces the
// certificate.
func TestTLS(t *testing.T) {
	t.Parallel()
	dir, c := t.TempDir(), plain(t)
	path, trust := certificate.Write(t, dir)
	c.TLS.Cert, c.TLS.Key = path, path
	s := run(t, c)[0]
	for version := 1; version <= 2; version++ {
		client, url := speaking(t, version, trust), s.url+strconv.Itoa(version)
		created := ask(t, client, "PUT", url, "one")
		if created.ProtoMajor != version || created.StatusCode != http.StatusCreated || created.Header.Get("Location") != url {
			t.Errorf("HTTP/%d: %s %s, Location: %s", version, created.Proto, created.Status, created.Header.Get("Location"))
		}
		long := strings.Repeat("0123456789abcdef", 1<<18) // many records
		ask(t, client, "POST", url, long)
		if got := text(t, ask(t, client, "GET", url, "")); got != "one"+long {
			t.Errorf("HTTP/%d: read %d bytes", version, len(got))
		}
		live := bufio.NewScanner(ask(t, client, "GET", url+"?offset=now&live=sse", "").Body)
		ask(t, client, "POST", url, "event")
		for live.Scan() && live.Text() != "data:event" {
		}
		if err := live.Err(); err != nil || live.Text() != "data:event" {
			t.Errorf("HTTP/%d: the event did not come: %v", version, err)
		}
	}
	_, fresh := certificate.Write(t, dir)
	if answer := ask(t, speaking(t, 1, fresh), "HEAD", s.url+"1", ""); answer.StatusCode != http.StatusOK {
		t.Errorf("with the new certificate: %s", answer.Status)
	}
}

func TestRefusedConnectionsWithTLS(t *testing.T) {
	t.Parallel()
	c := plain(t)
	path, trust := certificate.Write(t, t.TempDir())
	c.TLS.Cert, c.TLS.Key, c.Limits.Connections = path, path, 1
	s := run(t, c)[0]
	reader := speaking(t, 1, trust)
	ask(t, reader, "PUT", s.url+"a", "x")
	ask(t, reader, "GET", s.url+"a?offset=-1&live=sse", "")
	refused := ask(t, speaking(t, 1, trust), "GET", s.url+"a", "")
	if refused.StatusCode != http.StatusServiceUnavailable || !strings.Contains(text(t, refused), "too-many-connections") {
		t.Errorf("%s", refused.Status)
	}
}

// TestTrustedProxies wants the headers of a proxy to count only if it is named.
func TestTrustedProxies(t *testing.T) {
	t.Parallel()
	for networks, scheme := range map[string]string{"": "http", "10.0.0.0/8": "http", "127.0.0.0/8": "https"} {
		c := plain(t)
		c.TrustedProxies = networks
		s := run(t, c)[0]
		created := ask(t, speaking(t, 1, nil), "PUT", s.url+"a", "x", "X-Forwarded-Proto", "https")
		if got := created.Header.Get("Location"); got != scheme+strings.TrimPrefix(s.url, "http")+"a" {
			t.Errorf("%q: Location: %s", networks, got)
		}
	}
}

func TestHealthOnItsOwnAddress(t *testing.T) {
	t.Parallel()
	c := plain(t)
	c.HealthListen = harness.Address(t, "127.0.0.1")
	s := run(t, c)[0]
	client, root := speaking(t, 1, nil), "http://"+c.HealthListen
	for path, want := range map[string]int{
		"/healthz": 200, "/readyz": 200, "/": 404, "/metrics": 404, "/v1/cluster": 404, "/v1/stream/a": 404,
	} {
		if got := ask(t, client, "GET", root+path, ""); got.StatusCode != want {
			t.Errorf("%s: %s", path, got.Status)
		}
	}
	s.state.SetStopping()
	if got := ask(t, client, "GET", root+"/readyz", ""); got.StatusCode != http.StatusServiceUnavailable || text(t, got) != "not ready\n" {
		t.Errorf("while it drains: %s", got.Status)
	}
}

// TestTokensStayOut sends a token in queries and headers, and looks for it in all that the
// server says and logs.
func TestTokensStayOut(t *testing.T) {
	t.Parallel()
	const token = "s3cr3t"
	var logged lockedBuffer
	s := runTuned(t, func(_ int, s *Server) {
		s.log = slog.New(slog.NewTextHandler(&logged, &slog.HandlerOptions{Level: slog.LevelDebug}))
	}, plain(t))[0]
	client := speaking(t, 1, nil)
	client.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	for _, c := range []struct{ method, target, body string }{
		{"PUT", "a?token=", "x"}, {"PUT", "a?token=", "y"}, {"POST", "a?x=1&token=", "x"}, {"HEAD", "a?token=", ""}, {"GET", "a?token=", ""},
		{"GET", "a?offset=wrong&token=", ""}, {"GET", "none?live=sse&offset=-1&token=", ""}, {"PATCH", "a?token=", ""},
		{"GET", "a?offset=-1&live=long-poll&token=", ""}, {"GET", "__ds/none?token=", ""},
		{"PUT", "__ds/subscriptions/s?token=", `{"type":"pull-wake","streams":["a"],"wake_stream":"w"}`},
		{"GET", "__ds//subscriptions/s?token=", ""}, {"GET", "../..?token=", ""},
	} {
		answer := ask(t, client, c.method, s.url+c.target+token, c.body, "Authorization", "Bearer "+token)
		if said := fmt.Sprint(answer.Header) + text(t, answer); strings.Contains(said, token) {
			t.Errorf("%s %s: %s %s", c.method, c.target, answer.Status, said)
		}
	}
	s.end()
	if said := logged.String(); strings.Contains(said, token) || !strings.Contains(said, "serving") {
		t.Errorf("logged:\n%s", said)
	}
}

// lockedBuffer is a log.
type lockedBuffer struct {
	mu   sync.Mutex
	text bytes.Buffer
}

// Write implements io.Writer.
func (b *lockedBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

// String implements fmt.Stringer.
func (b *lockedBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.String()
}
