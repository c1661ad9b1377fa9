package proxy_test

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"

	"ursula/core/store"
	"ursula/edge/proxy"
)

// server counts its requests, and breaks the connections of the first ones.
type server struct {
	*httptest.Server
	asked, breaks atomic.Int64
}

func newServer(t *testing.T, breaks int64) *server {
	t.Helper()
	s := &server{}
	s.breaks.Store(breaks)
	s.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s.asked.Add(1)
		body, _ := io.ReadAll(r.Body)
		if s.breaks.Add(-1) >= 0 {
			panic(http.ErrAbortHandler)
		}
		for _, name := range []string{"Via", "X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Proto"} {
			w.Header().Set("Got-"+name, r.Header.Get(name))
		}
		w.Header()["Vary"] = []string{"Origin, Accept"}
		w.Header()["Set-Cookie"] = []string{"a=1", "b=2"}
		w.WriteHeader(http.StatusAccepted)
		_, _ = w.Write(append(body, r.RequestURI...))
	}))
	t.Cleanup(s.Close)
	return s
}

func pass(t *testing.T, method string, servers ...*server) (*httptest.ResponseRecorder, error) {
	t.Helper()
	bases := []*url.URL{{Scheme: "http", Host: "127.0.0.1:1"}} // nobody listens there
	for _, s := range servers {
		base, err := url.Parse(s.URL)
		if err != nil {
			t.Fatal(err)
		}
		bases = append(bases, base)
	}
	r := httptest.NewRequestWithContext(t.Context(), method, "https://streams.example/v1/stream/a%2Fb?offset=-1", strings.NewReader("body "))
	r.RequestURI = ""
	r.GetBody = func() (io.ReadCloser, error) { return io.NopCloser(strings.NewReader("body ")), nil }
	r.Header.Set("X-Forwarded-For", "198.51.100.1")
	r.Header.Set("X-Forwarded-Proto", "https")
	w := httptest.NewRecorder()
	w.Header().Set("Access-Control-Allow-Origin", "*")
	err := proxy.New(bases).Pass(w, r)
	return w, err
}

func TestAServerThatAnswersGetsTheRequest(t *testing.T) {
	w, err := pass(t, http.MethodPost, newServer(t, 0))
	if err != nil || w.Code != http.StatusAccepted || w.Body.String() != "body /v1/stream/a%2Fb?offset=-1" {
		t.Fatalf("%d %q, %v", w.Code, w.Body, err)
	}
	for name, want := range map[string]string{
		"Vary": "Origin, Accept", "Set-Cookie": "a=1",
		"Got-Via": "1.1 ursula-lambda", "Got-X-Forwarded-For": "198.51.100.1", "Got-X-Forwarded-Host": "streams.example",
		"Got-X-Forwarded-Proto": "https", "Access-Control-Allow-Origin": "",
	} {
		if got := w.Header().Get(name); got != want {
			t.Errorf("%s is %q, want %q", name, got, want)
		}
	}
}

// A write that a server may have carried out is not sent to another one.
func TestOnlyReadsAreSentAgain(t *testing.T) {
	for method, again := range map[string]bool{http.MethodGet: true, http.MethodPost: false} {
		first, second := newServer(t, 5), newServer(t, 0) // the transport itself may repeat a read
		w, err := pass(t, method, first, second)
		if sent := second.asked.Load() > 0; sent != again || again != (err == nil) {
			t.Errorf("%s: the second server was asked: %v; %v", method, sent, err)
		}
		if err != nil && (!errors.Is(err, store.ErrUnavailable) || w.Header().Get("Access-Control-Allow-Origin") == "" || w.Body.Len() > 0) {
			t.Errorf("%s: %v, with a response %v", method, err, w)
		}
	}
}

// TestAServerThatIsCutOffGetsNoMoreRequests while another one may answer. The request itself may be
// a write that it carried out.
func TestAServerThatIsCutOffGetsNoMoreRequests(t *testing.T) {
	cutOff := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusServiceUnavailable) }))
	defer cutOff.Close()
	var bases []*url.URL
	for _, text := range []string{cutOff.URL, newServer(t, 0).URL} {
		base, err := url.Parse(text)
		if err != nil {
			t.Fatal(err)
		}
		bases = append(bases, base)
	}
	p := proxy.New(bases)
	for _, want := range []int{http.StatusServiceUnavailable, http.StatusAccepted, http.StatusAccepted} {
		w := httptest.NewRecorder()
		if err := p.Pass(w, httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/v1/stream/a", nil)); err != nil || w.Code != want {
			t.Errorf("%d, %v, want %d", w.Code, err, want)
		}
	}
}

func TestARequestThatComesBackIsRefused(t *testing.T) {
	s := newServer(t, 0)
	base, err := url.Parse(s.URL)
	if err != nil {
		t.Fatal(err)
	}
	r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/v1/stream/a", nil)
	r.Header.Set("Via", "2.0 balancer, 1.1 ursula-lambda")
	if err := proxy.New([]*url.URL{base}).Pass(httptest.NewRecorder(), r); !errors.Is(err, store.ErrUnavailable) || s.asked.Load() > 0 {
		t.Errorf("%v after %d requests", err, s.asked.Load())
	}
}

// TestThereIsOneResponse to a client that waits for leave to send its body, as curl does with large
// ones.
func TestThereIsOneResponse(t *testing.T) {
	s := newServer(t, 0)
	base, err := url.Parse(s.URL)
	if err != nil {
		t.Fatal(err)
	}
	r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/v1/stream/a", strings.NewReader("body"))
	r.Header.Set("Expect", "100-continue")
	w := httptest.NewRecorder()
	if err := proxy.New([]*url.URL{base}).Pass(w, r); err != nil || w.Code != http.StatusAccepted {
		t.Errorf("%d, %v", w.Code, err)
	}
}

// TestAWriteWithAnIdempotencyKeyIsSentOnce breaks a reused connection after the server has read the
// request. net/http takes such a key as leave to send the request again.
func TestAWriteWithAnIdempotencyKeyIsSentOnce(t *testing.T) {
	for _, key := range []string{"Idempotency-Key", "X-Idempotency-Key"} {
		s := newServer(t, 0)
		base, err := url.Parse(s.URL)
		if err != nil {
			t.Fatal(err)
		}
		p := proxy.New([]*url.URL{base})
		post := func() error {
			r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "/v1/stream/a", strings.NewReader("body"))
			if err != nil {
				t.Fatal(err)
			}
			r.Header.Set(key, "1")
			return p.Pass(httptest.NewRecorder(), r)
		}
		if err := post(); err != nil {
			t.Fatal(err)
		}
		s.breaks.Store(1)
		if err := post(); !errors.Is(err, store.ErrUnavailable) || s.asked.Load() != 2 {
			t.Errorf("%s: the server got 2 appends as %d, and the last result is %v", key, s.asked.Load(), err)
		}
	}
}

// Without its parameter, the DELETE of an awareness channel is that of the whole stream.
func TestAMalformedQueryIsPassedOnUnchanged(t *testing.T) {
	base, err := url.Parse(newServer(t, 0).URL)
	if err != nil {
		t.Fatal(err)
	}
	for _, target := range []string{"/b/doc?awareness=a;b", "/b/doc?awareness=100%", "/b/doc?x=1;awareness=a"} {
		r, w := httptest.NewRequestWithContext(t.Context(), http.MethodDelete, target, nil), httptest.NewRecorder()
		r.RequestURI = ""
		if err := proxy.New([]*url.URL{base}).Pass(w, r); err != nil || w.Body.String() != target {
			t.Errorf("%s arrived as %s, %v", target, w.Body, err)
		}
	}
}
