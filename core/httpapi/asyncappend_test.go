package httpapi_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"ursula/core/httpapi"
	"ursula/core/httpapi/access/guard"
	"ursula/core/httpapi/access/policy"
	"ursula/core/httpapi/async"
	"ursula/core/httpapi/httpapitest"
	"ursula/core/httpapi/ports"
	"ursula/core/httpapi/proxies"
	"ursula/core/store"
)

// publicPort is the port for clients with a guard, behind a trusted proxy. Its clock stands still.
type publicPort struct {
	t       *testing.T
	store   *httpapitest.Store
	handler *httpapi.Handler
	guard   *guard.Guard
	address string

	taken   atomic.Int32  // appends that the loops have not declined
	begun   chan struct{} // gets a value for each BeginAppends
	commits sync.Mutex    // a test holds it to keep appends in progress
}

const (
	asAnn    = "Authorization: Bearer ann"
	typeText = "Content-Type: text/plain"
	typeJSON = "Content-Type: application/json"
	textURL  = "/v1/stream/text"
)

// annsGuard lets ann do everything, and the signed URL with the token "si.gn-ed_" append to
// textURL.
func annsGuard(t *testing.T, limit string, now func() time.Time) *guard.Guard {
	text := "[[allow]]\nsubject = 'ann'\nbucket = '*'\nmay = ['read', 'create', 'append', 'manage']\nstreams = ['**']\n"
	if limit != "" {
		text += "[[limit]]\nsubject = 'ann'\n" + limit
	}
	rules, err := policy.Parse([]byte(text))
	if err != nil {
		t.Fatal(err)
	}
	authenticate := func(token string, _ time.Time) (*policy.Principal, error) {
		if token == "si.gn-ed_" {
			return &policy.Principal{Subject: "url", Scope: &policy.SignedScope{Stream: "text", May: []string{"append"}}}, nil
		}
		return &policy.Principal{Subject: token}, nil
	}
	return guard.New(guard.Options{
		Authenticators: []guard.Authenticator{authenticate}, Rules: func() *policy.Rules { return rules },
		AdminSecret: func() string { return "" }, Now: now, Log: slog.New(slog.DiscardHandler),
	})
}

// openPublicPort opens a port with or without event loops, and creates textURL as ann.
func openPublicPort(t *testing.T, loops bool, limit string) *publicPort {
	st, now := httpapitest.New(), func() time.Time { return time.Unix(1_800_000_000, 0) }
	p := &publicPort{t: t, store: st, guard: annsGuard(t, limit, now), begun: make(chan struct{}, 1000)}
	p.handler = httpapi.New(httpapi.Options{
		Access:   p.guard,
		Writer:   st,
		Reader:   st,
		Records:  st,
		Tails:    st,
		Buckets:  st.Buckets(),
		Changes:  st.Feed,
		Now:      now,
		MaxBody:  10 << 10,
		InFlight: 64 << 10,
		Origins:  []string{"https://app.example"},
	})
	trusted, err := proxies.Parse("127.0.0.0/8")
	if err != nil {
		t.Fatal(err)
	}
	port := ports.Ports{
		Listen: func(address string) (net.Listener, error) { return net.Listen("tcp", address) },
		Log:    slog.New(slog.DiscardHandler), Fail: func(error) {},
	}.Public(ports.PublicOptions{
		Handler: trusted.Handler(p.handler), Async: func() async.Handler { return trusted.Async(p.handler.Async(p)) },
		Connections: func() int { return 1000 }, Lean: loops,
	})
	if p.address, err = port.Open("127.0.0.1:0"); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = p.handler.Drain(context.Background()) // hangs if a request was not counted out
		_ = port.Shutdown(context.Background())
	})
	p.expect(p.send(rawRequest("PUT", textURL, "", asAnn, typeText)), 201)
	return p
}

// BeginAppends implements store.Appender.
func (p *publicPort) BeginAppends(appends []*store.Append) {
	appends = slices.Clone(appends)
	p.taken.Add(int32(len(appends)))
	p.begun <- struct{}{}
	go func() {
		p.commits.Lock()
		defer p.commits.Unlock()
		for i, a := range appends {
			if i == 0 && a.Follows {
				p.t.Error("the first append follows another")
			}
			a.Reply.Appended(p.store.Append(a.Context, &a.Command))
		}
	}()
}

func rawRequest(method, target, body string, headers ...string) string {
	headers = append(headers, fmt.Sprint("Content-Length: ", len(body)))
	return method + " " + target + " HTTP/1.1\r\nHost: x\r\n" + strings.Join(headers, "\r\n") + "\r\n\r\n" + body
}

func annAppends(body string, headers ...string) string {
	return rawRequest("POST", textURL, body, append(headers, asAnn, typeText)...)
}

// send sends requests with one write, on a new connection.
func (p *publicPort) send(requests string) *bufio.Reader {
	conn, err := net.Dial("tcp", p.address)
	if err != nil {
		p.t.Fatal(err)
	}
	p.t.Cleanup(func() { conn.Close() })
	_, _ = io.WriteString(conn, requests) // after an error, reading fails too
	return bufio.NewReader(conn)
}

// expect reads a response with each status, and returns the headers and body of the last one.
func (p *publicPort) expect(in *bufio.Reader, statuses ...int) (last string) {
	p.t.Helper()
	for i, status := range statuses {
		response, err := http.ReadResponse(in, nil)
		if err != nil {
			p.t.Fatal(err)
		}
		body, err := io.ReadAll(response.Body)
		response.Header.Del("Date")
		if status == http.StatusCreated {
			response.Header.Del("Stream-Identity") // random
		}
		if last = fmt.Sprintf("%v %s", response.Header, body); err != nil || response.StatusCode != status {
			p.t.Errorf("response %d: status %d, want %d: %s, %v", i, response.StatusCode, status, last, err)
		}
	}
	return last
}

func TestAsyncAppendsGetTheResponsesOfServeHTTP(t *testing.T) {
	post := func(target, body string, headers ...string) string {
		return rawRequest("POST", target, body, headers...)
	}
	produce := func(epoch, seq int) string {
		return annAppends("p", "Producer-Id: p", fmt.Sprint("Producer-Epoch: ", epoch), fmt.Sprint("Producer-Seq: ", seq))
	}
	const taken, declined = 1, 0
	loop, reference := openPublicPort(t, true, ""), openPublicPort(t, false, "")
	for _, row := range []struct {
		name, request string
		status        int
		taken         int32
	}{
		{"bearer token", annAppends("a"), 204, taken},
		{"new signed URL", post(textURL+"?token=si.gn-ed_", "b", typeText), 204, declined},
		{"known signed URL", post(textURL+"?token=si.gn-ed_", "c", typeText), 204, taken},
		{"load balancer", annAppends("d", "X-Forwarded-For: 192.0.2.1, 192.0.2.2", "X-Forwarded-Proto: https", "X-Forwarded-Port: 443",
			"X-Amzn-Trace-Id: Root=1-67891233-abcdef", "Via: 1.1 proxy", "Connection: keep-alive", "Accept-Encoding: gzip"), 204, taken},
		{"forwarded origin", annAppends("e", "X-Forwarded-Host: own.example", "X-Forwarded-Proto: https", "Origin: https://own.example"), 204, taken},
		{"allowed origin", annAppends("f", "Origin: https://app.example"), 204, taken},
		{"traceparent", annAppends("g", "traceparent: 00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01", "tracestate: a=b"), 204, taken},
		{"ignored inputs", post(textURL+"?max_bytes=1", "h", asAnn, typeText, "Stream-TTL: 5"), 204, taken},
		{"producer", produce(1, 0), 200, taken},
		{"duplicate", produce(1, 0), 204, taken},
		{"next", produce(1, 1), 200, taken},
		{"late duplicate", produce(1, 0), 204, taken},
		{"gap", produce(1, 5), 409, taken},
		{"stale epoch", produce(0, 0), 403, taken},
		{"Stream-Seq", annAppends("i", "Stream-Seq: 2"), 204, taken},
		{"stale Stream-Seq", annAppends("x", "Stream-Seq: 1"), 409, taken},
		{"unmet Stream-Expected-Offset", annAppends("x", "Stream-Expected-Offset: -1"), 409, declined},
		{"Write-Fence", annAppends("x", "Write-Fence: true"), 400, declined},
		{"ephemeral", post(textURL+"?ephemeral=presence", "x", asAnn, typeText), 400, declined},
		{"Stream-Incarnation", annAppends("x", "Stream-Incarnation: 1"), 400, declined},
		{"other content type", post(textURL, "1", asAnn, typeJSON), 409, taken},
		{"missing stream", post("/v1/stream/missing", "x", asAnn, typeText), 404, taken},

		{"create a bucket", rawRequest("PUT", "/tenant", "", asAnn), 201, declined},
		{"create in it", rawRequest("PUT", "/tenant/key/json", "", asAnn, typeJSON), 201, declined},
		{"JSON in a bucket", post("/tenant/key/json", `[{"a": 1}, 2]`, asAnn, typeJSON), 204, taken},
		{"invalid JSON", post("/tenant/key/json", `[{`, asAnn, typeJSON), 400, declined},
		{"read JSON", rawRequest("GET", "/tenant/key/json", "", asAnn), 200, declined},

		{"no credential", post(textURL, "x", typeText), 401, declined},
		{"new stranger", post(textURL, "x", typeText, "Authorization: Bearer bob"), 404, declined},
		{"known stranger", post(textURL, "x", typeText, "Authorization: Bearer bob"), 404, declined},
		{"signed for another stream", post("/tenant/key/json?token=si.gn-ed_", "1", typeJSON), 404, declined},
		{"foreign origin", annAppends("x", "Origin: https://other.example"), 403, declined},
		{"misplaced input", post(textURL+"?offset=-1", "x", asAnn, typeText), 400, declined},
		{"incomplete producer", annAppends("x", "Producer-Id: p"), 400, declined},
		{"empty body", annAppends(""), 400, declined},
		{"too large", annAppends(strings.Repeat("x", 11<<10)), 413, declined},
		{"invalid gzip", annAppends("x", "Content-Encoding: gzip"), 400, declined},

		{"close", annAppends("", "Stream-Closed: true"), 204, taken},
		{"closed", annAppends("x"), 409, taken},
		{"read", rawRequest("GET", textURL, "", asAnn), 200, declined},
	} {
		got, want := loop.expect(loop.send(row.request), row.status), reference.expect(reference.send(row.request), row.status)
		if taken := loop.taken.Swap(0); got != want || taken != row.taken {
			t.Errorf("%s: taken %d, want %d\ngot  %s\nwant %s", row.name, taken, row.taken, got, want)
		}
	}
	if got, want := loop.guard.Refused(), reference.guard.Refused(); got != want {
		t.Errorf("%d refusals were counted, want %d", got, want)
	}
}

func TestAsyncAppendsReleaseTheirMemory(t *testing.T) {
	const rounds = 10 // together they exceed InFlight
	p, body := openPublicPort(t, true, ""), strings.Repeat("x", 8<<10)
	for range rounds {
		p.expect(p.send(annAppends(body)), 204)
		p.expect(p.send(rawRequest("POST", "/v1/stream/missing", body, asAnn, typeText)), 404)
		p.expect(p.send(rawRequest("POST", textURL, body, asAnn, typeJSON)), 400)
	}
	if taken := p.taken.Load(); taken != 2*rounds {
		t.Errorf("the loops took %d appends, want %d", taken, 2*rounds)
	}
}

func TestADeclinedAppendCountsOnceInARateLimit(t *testing.T) {
	p := openPublicPort(t, true, "requests-per-second = 6") // the creation has taken one
	p.expect(p.send(strings.Repeat(annAppends("a")+annAppends(""), 3)+annAppends("b")), 204, 400, 204, 400, 204, 429, 429)
	if refused := p.guard.Refused(); refused != 2 {
		t.Errorf("%d refusals were counted, want 2", refused)
	}
}

func TestAPipelineIsLongerThanAConcurrencyLimit(t *testing.T) {
	p := openPublicPort(t, true, "concurrent = 2")
	p.expect(p.send(strings.Repeat(annAppends("a"), 5)), 204, 204, 204, 204, 204)
}

func TestAsyncAppendsCountInAConcurrencyLimit(t *testing.T) {
	p := openPublicPort(t, true, "concurrent = 1")
	p.commits.Lock()
	first := p.send(annAppends("a"))
	<-p.begun
	p.expect(p.send(annAppends("b")), 429)
	p.commits.Unlock()
	p.expect(first, 204)
	p.expect(p.send(annAppends("c")), 204)
}

func TestDrainWaitsForAsyncAppends(t *testing.T) {
	p := openPublicPort(t, true, "")
	p.commits.Lock()
	first := p.send(annAppends("a"))
	<-p.begun
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if p.handler.Drain(ctx) == nil {
		t.Error("Drain ended during an append")
	}
	p.expect(p.send(annAppends("b")), 503)
	p.commits.Unlock()
	p.expect(first, 204)
}

// Every append of a pipeline has taken effect, so only the last response may close the connection.
func TestADismissedPipelineGetsAllItsResponses(t *testing.T) {
	p := openPublicPort(t, true, "")
	p.handler.DismissAll()
	responses := p.send(annAppends("a") + annAppends("b") + annAppends("c"))
	for answered := 1; ; answered++ {
		res, err := http.ReadResponse(responses, nil)
		if err != nil || res.StatusCode != http.StatusNoContent {
			t.Fatalf("response %d: %v, %v", answered, res, err)
		}
		if res.Close {
			if taken := int(p.taken.Load()); answered < taken {
				t.Errorf("%d of %d appends were answered", answered, taken)
			}
			return
		}
	}
}
