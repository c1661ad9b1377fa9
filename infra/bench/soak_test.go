package bench

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"ursula/core/client/clienttest"
)

func TestSoakMeasuresTwoWindows(t *testing.T) {
	target := toServer(t, clienttest.New(t))
	value := func(r Result, name string) float64 {
		f, _ := r.Figure(name)
		return f.Value
	}
	for d := 200 * time.Millisecond; ; d *= 4 { // where nobody has time, a brief run does nothing
		s := Soak{Streams: 6, Connections: 2, Payload: 5000, ContentType: "application/json", Rate: 200,
			First: d, Dir: t.TempDir(), Followers: 3, Replay: Replay{Readers: 1, Rate: 1},
			Watch: func(ctx context.Context) { sleep(ctx, d) }}
		first, rest, err := s.Windows(t.Context(), target, Options{Duration: time.Hour})
		if err != nil || first.ErrorCount()+rest.ErrorCount() > 0 || value(first, "replayed") > 0 {
			t.Fatalf("%v\n%+v\n%+v", err, first, rest)
		}
		if min(value(first, "throughput"), value(rest, "throughput"), value(rest, "deliveries"), value(rest, "replayed"), value(rest, "probe max")) > 0 {
			return
		}
		if d > 10*time.Second {
			t.Fatalf("%+v\n%+v", first, rest)
		}
	}
}

func TestFollowerResumesAtItsOffset(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		next, found := map[string]string{"-1": "a", "a": "b"}[r.URL.Query().Get("offset")]
		if !found {
			w.WriteHeader(http.StatusGone)
			return
		}
		fmt.Fprintf(w, "event: data\ndata:[{},{\"delta\":%q}]\n\nevent: control\ndata:{\"streamNextOffset\":%q}\n\n", strings.Repeat("x", 2*readBuffer), next)
	}))
	t.Cleanup(server.Close)
	f := &follower{target: toServer(t, server.URL), path: "/s", rec: newRecorder(), due: func(int) time.Time { return time.Now() }}
	f.run(t.Context())
	if _, errors := f.rec.totals(); f.received != 4 || errors["follower: status 410"] != 1 {
		t.Fatalf("%d messages, %v", f.received, errors)
	}
}

func TestEachIntervalHasItsOwnLatencies(t *testing.T) {
	rec := newRecorder()
	rec.open.Store(true)
	for _, took := range []time.Duration{time.Second, 100 * time.Microsecond} {
		rec.done(1, took)
		rec.endInterval(0)
	}
	if in := rec.timeline; in[0].P99 < 1000 || in[1].Max != 0.1 || in[1].Count != 1 {
		t.Fatalf("%+v", in)
	}
}

func TestRelayDelaysARoundTrip(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { _, _ = io.WriteString(w, "pong") }))
	t.Cleanup(server.Close)
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	const roundTrip = 50 * time.Millisecond
	go func() { _ = Relay(ln, server.Listener.Addr().String(), roundTrip) }()
	c, err := toServer(t, "http://"+ln.Addr().String()).dial(t.Context(), 0)
	if err != nil {
		t.Fatal(err)
	}
	defer c.close()
	start := time.Now()
	if err := expect(c, request("GET", c.host, "/", nil)); err != nil || time.Since(start) < roundTrip {
		t.Fatalf("%v after %v", err, time.Since(start))
	}
}
