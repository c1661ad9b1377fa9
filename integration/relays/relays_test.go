// Package relays runs the relays of docs/operate/relays.md, as published, in their real
// frameworks.
package relays

import (
	"context"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"ursula/integration/lib/credentials"
	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
	"ursula/integration/lib/wire"
)

const _ = testtier.Processes

func TestMain(m *testing.M) { harness.Main(m) }

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// patient returns flags with which the server ends no live read, so an event that is held back
// never arrives.
func patient() []string { return []string{"--sse-rotate", "1h", "--long-poll-timeout", "5m"} }

// browser sends requests as the page of a user who has signed in. net/http asks for gzip, and
// decodes it.
type browser struct{}

func (browser) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Set("Authorization", session)
	r.Header.Set("User-Agent", "Mozilla/5.0")
	return http.DefaultTransport.RoundTrip(r)
}

// relay is a running backend.
type relay struct {
	url  string
	user *wire.Client
	open atomic.Int32 // the relay's open requests to the server
}

func TestRelays(t *testing.T) {
	testtier.In(t, testtier.Proxies, testtier.Clients)
	harness.Parallel(t)
	for _, b := range backends() {
		t.Run(b.name, func(t *testing.T) {
			t.Parallel() // the backends mostly wait, so they share a CPU slot
			keys, r := credentials.New(t), new(relay)
			server, err := url.Parse(harness.Start(t, harness.Config{Args: append(append(patient(), "--compress-sse"), keys.Flags()...)}).URL())
			check(t, err)
			proxy := httputil.NewSingleHostReverseProxy(server)
			proxy.ModifyResponse = addHeaders
			counter := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, request *http.Request) {
				r.open.Add(1)
				defer r.open.Add(-1)
				proxy.ServeHTTP(w, request)
			}))
			t.Cleanup(counter.Close)
			r.url = b.start(t, counter.URL, keys.Token)
			r.user = wire.Over(r.url, browser{})
			t.Run("authorizes", r.authorizes)
			t.Run("hides the source of a fork", func(t *testing.T) { r.hidesSource(t, server.String(), keys.Token) })
			t.Run("passes headers", r.passesHeaders)
			t.Run("returns only listed headers", r.returnsListedHeaders)
			t.Run("streams", r.streams)
			t.Run("ends abandoned reads", r.endsAbandonedReads)
			t.Run("passes the check", r.passesCheck)
			t.Run("serves documents", r.servesDocuments)
			t.Run("serves Go", r.servesGo)
			t.Run("serves JavaScript", r.servesJavaScript)
			t.Run("serves Python", r.servesPython)
		})
	}
}

func (r *relay) expect(t *testing.T, status int, method, target, body string, fields ...wire.Field) wire.Reply {
	t.Helper()
	reply, err := r.user.Do(t.Context(), method, target, []byte(body), append(fields, wire.Type("application/octet-stream"))...)
	if err != nil || reply.Status != status {
		t.Fatalf("%s %s: %v, %v, want %d", method, target, reply, err, status)
	}
	return reply
}

func (r *relay) authorizes(t *testing.T) {
	reply, err := wire.New(r.url).Create(t.Context(), "s", nil)
	if err != nil || reply.Status != 403 {
		t.Errorf("without a session: %v, %v", reply, err)
	}
	for _, target := range []string{"secret", "%73ecret", "a%2F..%2Fsecret", "__ds/streams", "__ds/bootstrap/secret", "__ds/snapshot/secret", "__ds/snapshot/__ds/streams", "__ds/retention/a"} {
		r.expect(t, 403, "GET", target, "")
	}
	r.expect(t, 403, "PUT", "fork", "", wire.Field{Name: "Stream-Forked-From", Value: wire.Root + "secret"})
}

// hidesSource relies on the relay, because the server sees the backend's token, which may read all.
func (r *relay) hidesSource(t *testing.T, server, token string) {
	backend, bearer := wire.New(server), wire.Field{Name: "Authorization", Value: "Bearer " + token}
	_, err := backend.Create(t.Context(), "secret", nil, bearer)
	check(t, err)
	_, err = backend.Create(t.Context(), "shared", nil, bearer, wire.Field{Name: "Stream-Forked-From", Value: wire.Root + "secret"})
	check(t, err)
	if head := r.expect(t, 200, "HEAD", "shared", "").Header; head.Get("Stream-Fork-Source")+head.Get("Stream-Fork-Point") != "" {
		t.Errorf("the user sees the source: %v", head)
	}
}

func (r *relay) passesHeaders(t *testing.T) {
	text := strings.Repeat("compressible ", 10000)
	r.expect(t, 201, "PUT", "a/b", "")
	tail := r.expect(t, 200, "POST", "a/b", text, wire.Producer("p", 0, 0)...).Next()
	r.expect(t, 204, "POST", "a/b", text, wire.Producer("p", 0, 0)...)
	page := r.expect(t, 200, "GET", "a/b?offset=-1", "")
	if string(page.Body) != text || page.Next() != tail || !page.UpToDate() {
		t.Errorf("read %v, %v", page, page.Header)
	}
	r.expect(t, 304, "GET", "a/b?offset=-1", "", wire.Field{Name: "If-None-Match", Value: page.Header.Get("ETag")})
	r.expect(t, 204, "POST", "a/b", "", wire.Closing())
	if head := r.expect(t, 200, "HEAD", "a/b", ""); !head.Closed() {
		t.Errorf("not closed: %v", head.Header)
	}
	r.expect(t, 204, "GET", "a/b?offset=-1&live=sse", "", wire.Field{Name: "Last-Event-ID", Value: tail})
	r.expect(t, 204, "DELETE", "a/b", "")
	r.expect(t, 404, "GET", "a/b", "")
}

// streams appends each message only after the reader has the one before. A long run is silent for
// over a heartbeat.
func (r *relay) streams(t *testing.T) {
	silence := testtier.Scale(0, 17*time.Second)
	ctx, cancel := context.WithTimeout(t.Context(), silence+harness.Timeout)
	defer cancel()
	r.expect(t, 201, "PUT", "live", "")
	tail, err := r.user.Follow(ctx, "live", "-1")
	check(t, err)
	defer tail.Close()
	time.Sleep(silence)
	for _, message := range []string{"a", strings.Repeat("b", 5000), "c"} {
		r.expect(t, 204, "POST", "live", message)
		for got := ""; got != message; {
			batch, err := tail.Next()
			check(t, err)
			got += string(batch.Data)
		}
	}
}

func (r *relay) endsAbandonedReads(t *testing.T) {
	offset := r.expect(t, 201, "PUT", "quiet", "").Next()
	idle := func() bool { return r.open.Load() == 0 }
	tail, err := r.user.Follow(t.Context(), "quiet", offset)
	check(t, err)
	tail.Close()
	harness.Until(t, "the end of SSE", idle)

	ctx, leave := context.WithCancel(t.Context())
	defer leave()
	go func() { _, _ = r.user.Poll(ctx, "quiet", offset) }() // fails when the client leaves
	harness.Until(t, "a long-poll", func() bool { return !idle() })
	leave()
	harness.Until(t, "the end of the long-poll", idle)
}

func (r *relay) passesCheck(t *testing.T) {
	env := []string{"URSULA_TOKEN=" + strings.TrimPrefix(session, "Bearer ")}
	output, err := harness.TryCommand(t.Context(), env, "check", "--idle=0", "--timeout=1m", r.url)
	if err != nil || !strings.Contains(output, "ok    documents") || !strings.Contains(output, "ok    large body") {
		t.Errorf("%v\n%s", err, output)
	}
}

func TestPythonRequestsGetsEachEvent(t *testing.T) {
	testtier.In(t, testtier.Proxies)
	harness.Parallel(t)
	const program = `
import requests, sys
url, text = sys.argv[1], {"Content-Type": "text/plain"}
requests.put(url, headers=text).raise_for_status()
for headers, options in ({}, {}), ({"User-Agent": "mine"}, {"chunk_size": 1}):
    lines = requests.get(url + "?offset=now&live=sse", headers=headers, stream=True, timeout=60).iter_lines(**options)
    for message in b"one", b"two":
        requests.post(url, message, headers=text).raise_for_status()
        assert b"data:" + message in lines
`
	server := harness.Start(t, harness.Config{Args: append(patient(), "--sse-heartbeat", "5m")})
	output, err := exec.CommandContext(t.Context(), "env", pythonPath(t), "no_proxy=127.0.0.1", "python3", "-c", program, server.URL()+wire.Root+"s").CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, output)
	}
}
