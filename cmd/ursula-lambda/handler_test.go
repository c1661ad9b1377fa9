package main

import (
	"context"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"testing"

	"ursula/cmd/ursula/config"
	"ursula/core/httpapi/httpapitest"
	"ursula/core/store"
	"ursula/core/stream"
	"ursula/edge/lambda/delegate"
	"ursula/integration/lib/testtier"
)

const _ = testtier.SlowPackage

// old is an archive that no node has confirmed for two minutes.
type old struct{ store.Reader }

func (o old) Read(ctx context.Context, name stream.Name, r store.ReadRequest) (*store.Page, error) {
	page, err := o.Reader.Read(ctx, name, r)
	if err == nil {
		page.Info.Age = 120
	}
	return page, err
}

// TestStaleReads reads history while no node answers, and when a load balancer says so.
func TestStaleReads(t *testing.T) {
	balancer := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusServiceUnavailable) }))
	t.Cleanup(balancer.Close)
	t.Run("no server", func(t *testing.T) { testStaleReads(t, "") })
	t.Run("a load balancer without nodes", func(t *testing.T) { testStaleReads(t, balancer.URL) })
}

func testStaleReads(t *testing.T, forward string) {
	streams := httpapitest.New()
	command := &stream.Command{Op: stream.OpCreate, Name: "v1/s", ContentType: "text/plain", Data: []byte("history"), Expiry: stream.Forever()}
	if _, err := streams.Create(t.Context(), command); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		stale          config.StaleReads
		method, target string
		balancer, url  int // status
	}{
		{config.StaleRefuse, "GET", "s?max_bytes=9", 503, 503},
		{config.StaleServe, "GET", "s?max_bytes=9", 200, 200},
		{config.StaleServe, "GET", "s", 503, 200},
		{config.StaleServe, "GET", "s?offset=-1&live=sse", 503, 503},
		{config.StaleServe, "GET", "__ds/jwks.json", 503, 503},
		{config.StaleServe, "POST", "s", 503, 503},
	} {
		settings := config.Default()
		settings.Stale, settings.Forward = c.stale, forward
		h := newHandler(settings, nil, old{streams}, slog.New(slog.DiscardHandler))
		for _, way := range []struct {
			http.Handler
			status int
		}{{h.Balancer, c.balancer}, {h.URL, c.url}} {
			w := httptest.NewRecorder()
			way.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), c.method, "/v1/stream/"+c.target, nil))
			head := w.Header()
			if w.Code != way.status || w.Code == 200 && (head.Get("Age") != "120" || head.Get("Stream-Up-To-Date") != "" || w.Body.String() != "history") {
				t.Errorf("%s %s %s: %d %v %s, want %d", c.stale, c.method, c.target, w.Code, head, w.Body, way.status)
			}
		}
	}
}

// TestOtherServersSendWhatFits asks for the newest part of a stream, which only nodes have, with a
// large limit.
func TestOtherServersSendWhatFits(t *testing.T) {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.WriteString(w, r.URL.Query().Get("max_bytes")+r.URL.Query().Get("offset"))
	}))
	t.Cleanup(node.Close)
	settings := config.Default()
	settings.Forward = node.URL
	h := newHandler(settings, nil, missing{}, slog.New(slog.DiscardHandler))
	for _, c := range []struct {
		http.Handler
		asked, want string
	}{{h.Balancer, "900000", "716800-1"}, {h.Balancer, "9", "9-1"}, {h.URL, "900000", "900000-1"}} {
		w := httptest.NewRecorder()
		c.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), "GET", "/v1/stream/s?offset=-1&max_bytes="+c.asked, nil))
		if w.Body.String() != c.want {
			t.Errorf("max_bytes=%s: the node was asked for %s, want %s", c.asked, w.Body, c.want)
		}
	}
}

// TestLongPages reads an open stream, of which a node has more than Lambda streams.
func TestLongPages(t *testing.T) {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		query := r.URL.Query()
		length := uint64(delegate.MaxStreamed)
		if query.Get("offset") == "-1" && query.Get("max_bytes") == "" {
			length++
		}
		w.Header().Set("Stream-Next-Offset", stream.Offset{Position: length, Incarnation: 1}.String())
		if r.Header.Get("Accept") == "" { // it is known how long an array is
			w.Header().Set("Content-Length", strconv.FormatUint(length, 10))
		}
		w.WriteHeader(http.StatusOK)
		_, _ = io.WriteString(w, r.URL.RawQuery)
		_ = http.NewResponseController(w).Flush()
	}))
	t.Cleanup(node.Close)
	settings := config.Default()
	settings.Forward = node.URL
	h := newHandler(settings, nil, missing{}, slog.New(slog.DiscardHandler))
	for query, want := range map[string]string{
		"offset=-1": "max_bytes=199229440&offset=-1", "offset=" + stream.Offset{Position: 1}.String(): "offset=" + stream.Offset{Position: 1}.String(),
	} {
		for _, accept := range []string{"", "application/x-ndjson"} {
			r := httptest.NewRequestWithContext(t.Context(), "GET", "/v1/stream/s?"+query, nil)
			if accept != "" {
				r.Header.Set("Accept", accept)
			}
			w := httptest.NewRecorder()
			func() {
				defer func() { _ = recover() }() // the node sends less than it says
				h.URL.ServeHTTP(w, r)
			}()
			if w.Body.String() != want {
				t.Errorf("%s, %q: the client gets the answer to %s, want %s", query, accept, w.Body, want)
			}
		}
	}
}

// TestOtherRequestsAreSentOnce unless they are for a page by offset, whatever the length of the
// response.
func TestOtherRequestsAreSentOnce(t *testing.T) {
	var got []string
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		got = append(got, r.Method+" "+r.URL.RawQuery)
		w.Header().Set("Stream-Next-Offset", stream.Offset{Position: delegate.MaxStreamed + 1, Incarnation: 1}.String())
		_ = http.NewResponseController(w).Flush() // so that the response has no Content-Length
	}))
	t.Cleanup(node.Close)
	settings := config.Default()
	settings.Forward = node.URL
	h := newHandler(settings, nil, missing{}, slog.New(slog.DiscardHandler))
	for _, want := range []string{"GET tail_records=9", "GET record=9", "GET live=long-poll&offset=now", "POST "} {
		method, query, _ := strings.Cut(want, " ")
		got = nil
		h.URL.ServeHTTP(httptest.NewRecorder(), httptest.NewRequestWithContext(t.Context(), method, "/v1/stream/s?"+query, nil))
		if !slices.Equal(got, []string{want}) {
			t.Errorf("the node gets %q, want %q once", got, want)
		}
	}
}

// missing is an archive that has no stream yet.
type missing struct{ store.Reader }

func (missing) Read(context.Context, stream.Name, store.ReadRequest) (*store.Page, error) {
	return nil, store.ErrUnavailable
}

// TestTheWayOnIsInTheBucket reads what an open stream does not retain any more.
func TestTheWayOnIsInTheBucket(t *testing.T) {
	streams := httpapitest.New()
	r, err := streams.Create(t.Context(), &stream.Command{Op: stream.OpCreate, Name: "v1/s", ContentType: "text/plain", Data: []byte("history"), Expiry: stream.Forever()})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := streams.Change(t.Context(), &stream.Command{Op: stream.OpTrim, Name: "v1/s", ID: r.Info.ID, Position: 4, Automatic: true}); err != nil {
		t.Fatal(err)
	}
	h := newHandler(config.Default(), nil, streams, slog.New(slog.DiscardHandler))
	w := httptest.NewRecorder()
	h.Balancer.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), "GET", "/v1/stream/s?max_bytes=9&offset="+r.Info.At(0).String(), nil))
	if w.Code != http.StatusGone || w.Header().Get("Stream-Next-Offset") != r.Info.At(4).String() || w.Header().Get("Link") == "" {
		t.Errorf("%d %v %s", w.Code, w.Header(), w.Body)
	}
	w = httptest.NewRecorder()
	h.Balancer.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), "GET", "/v1/stream/s?max_bytes=9", nil))
	if w.Code != http.StatusOK || w.Header().Get("Stream-Retained-Offset") != r.Info.At(4).String() || w.Body.String() != "ory" {
		t.Errorf("from offset -1: %d %v %s", w.Code, w.Header(), w.Body)
	}
}

func TestHeadShowsTheIdentity(t *testing.T) {
	streams := httpapitest.New()
	r, err := streams.Create(t.Context(), &stream.Command{Op: stream.OpCreate, Name: "v1/s", Close: true, Expiry: stream.Forever()})
	if err != nil {
		t.Fatal(err)
	}
	h := newHandler(config.Default(), nil, streams, slog.New(slog.DiscardHandler))
	w := httptest.NewRecorder()
	h.Balancer.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), "HEAD", "/v1/stream/s", nil))
	if w.Code != 200 || w.Header().Get("Stream-Identity") != r.Info.Identity() || w.Header().Get("Stream-Created-At") == "" {
		t.Errorf("%d %v, want the identity %q", w.Code, w.Header(), r.Info.Identity())
	}
}

// Without its parameter, the DELETE of an awareness channel is that of the whole stream.
func TestALowerLimitKeepsMalformedParameters(t *testing.T) {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { _, _ = io.WriteString(w, r.URL.RawQuery) }))
	t.Cleanup(node.Close)
	settings := config.Default()
	settings.Forward = node.URL
	h := newHandler(settings, nil, missing{}, slog.New(slog.DiscardHandler))
	w := httptest.NewRecorder()
	h.Balancer.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), "DELETE", "/v1/stream/s?awareness=a;b&max%5Fbytes=900000", nil))
	if want := "max_bytes=716800&awareness=a;b"; w.Body.String() != want {
		t.Errorf("the node got %s, want %s", w.Body, want)
	}
}
