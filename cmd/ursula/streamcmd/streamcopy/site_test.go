package streamcopy

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"ursula/core/client"
	"ursula/core/httpapi"
	"ursula/core/httpapi/access"
	"ursula/core/httpapi/httpapitest"
	"ursula/core/store"
	"ursula/core/store/configured"
	"ursula/core/store/namespace"
	"ursula/core/stream"
)

const (
	asJSON  = "application/json"
	asText  = "text/plain"
	asBytes = "application/octet-stream"
)

// release is what a site pretends to be.
type release int

const (
	current   release = iota
	release03         // has no identities, and refuses the parameter "after" of a bootstrap
	release02         // has neither ETags in HEAD nor Stream-Retained-Offset
	other             // shows none of Ursula's extensions but the listing
)

// site is the protocol's handler on a real state machine. A copy reaches it without a network.
type site struct {
	t        *testing.T
	host     string
	release  release
	maxBody  int64
	store    *httpapitest.Store
	handler  http.Handler
	settings namespace.Settings // settings of all the site's buckets
	elapsed  atomic.Int64       // added to its clock

	// around may answer a request of the copy itself, or watch it.
	around func(r *http.Request, serve func() *http.Response) (*http.Response, error)

	mu             sync.Mutex
	hidden         map[string]bool // names that the copy may not know of
	requests, sent int             // number of the copy's requests, and bytes of their responses
}

func newSite(t *testing.T, host string, maxBody int64) *site {
	s := &site{t: t, host: host, store: httpapitest.New(), hidden: make(map[string]bool)}
	s.maxBody = maxBody
	s.elapsed.Store(int64(len(host)) * int64(time.Millisecond)) // no two clocks agree
	s.use(s.store)
	return s
}

// use makes the site serve a store.
func (s *site) use(store *httpapitest.Store) {
	s.store = store
	s.store.Now = func() time.Time { return time.Unix(1_800_000_000, s.elapsed.Load()) }
	s.handler = httpapi.New(httpapi.Options{
		Access:   s,
		Writer:   nodeWriter{s.store},
		Reader:   configured.NewFolds(s.store),
		Records:  s.store,
		Tails:    s.store,
		Buckets:  s.store.Buckets(),
		Changes:  s.store.Feed,
		MaxBody:  s.maxBody,
		Settings: s,
	})
}

// Of implements httpapi.Settings.
func (s *site) Cached(string) (namespace.Settings, bool) { return s.settings, true }

// Find implements httpapi.Settings.
func (s *site) Find(context.Context, stream.Name) (namespace.Settings, error) { return s.settings, nil }

// rebuild restarts the site without its data, and returns that.
func (s *site) rebuild() (lost *httpapitest.Store) {
	lost = s.store
	s.elapsed.Add(int64(time.Millisecond))
	s.use(httpapitest.New())
	return lost
}

// page is a proxy's answer.
func page(status int) *http.Response {
	return &http.Response{StatusCode: status, Header: http.Header{"Content-Type": {"text/html"}}, Body: io.NopCloser(strings.NewReader("<h1>Back soon</h1>"))}
}

// nodeWriter refuses snapshots and trims inside an append, as a node does.
type nodeWriter struct{ *httpapitest.Store }

func (w nodeWriter) Change(ctx context.Context, c *stream.Command) (stream.Result, error) {
	at := c.Position
	if c.Op == stream.OpPublish {
		at = c.Snapshot.At
	}
	info, err := w.Head(ctx, c.Name)
	if err == nil && (c.Op == stream.OpPublish || c.Op == stream.OpTrim) && !info.JSON && info.Fork == nil && at > info.First && at < info.Tail {
		page, err := w.Read(ctx, c.Name, store.ReadRequest{From: info.At(info.First), Max: stream.MaxOffset, Records: true})
		if err != nil {
			return stream.Result{}, err
		}
		defer page.Release()
		var ends []uint64
		for err == nil {
			err = page.Advance(ctx)
			ends = append(ends, page.Piece.Ends...)
		}
		if !slices.Contains(ends, at) {
			return stream.Result{}, fmt.Errorf("%w: inside a message", stream.ErrOffset)
		}
	}
	return w.Store.Change(ctx, c)
}

// Allow implements access.Policy as a policy file does.
func (s *site) Allow(r *http.Request, op access.Operation, name string) (access.Grant, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	name = strings.TrimPrefix(name, "v1/")
	for hidden := range s.hidden {
		switch {
		case access.Credential(r) == "test":
		case op == access.ReadAll && strings.HasPrefix(hidden, strings.TrimSuffix(name, "**")), op == access.Create && name == hidden:
			return access.Grant{}, access.ErrDenied
		case name == hidden:
			return access.Grant{}, access.ErrHidden
		}
	}
	return access.Grant{}, nil
}

func (s *site) hide(name string, hidden bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.hidden[name] = true; !hidden {
		delete(s.hidden, name)
	}
}

func refusal(status int, code string) *http.Response {
	return &http.Response{
		StatusCode: status, Header: http.Header{"Content-Type": {"application/problem+json"}},
		Body: io.NopCloser(strings.NewReader(`{"type":"urn:ursula:problem:` + code + `"}`)),
	}
}

// RoundTrip serves a request of the copy.
func (s *site) RoundTrip(r *http.Request) (*http.Response, error) {
	if err := r.Context().Err(); err != nil {
		return nil, err
	}
	serve := func() *http.Response {
		switch {
		case r.URL.Query().Has("live"), strings.Contains(r.URL.Path, "__ds/subscriptions"):
			return refusal(http.StatusNotFound, "not-found")
		case s.release == release03 && strings.Contains(r.URL.Path, "bootstrap") && r.URL.Query().Has("after"):
			return refusal(http.StatusBadRequest, "invalid-parameter")
		}
		w := httptest.NewRecorder()
		incoming := httptest.NewRequest(r.Method, r.URL.RequestURI(), r.Body)
		incoming.Header, incoming.ContentLength = r.Header, r.ContentLength
		if s.release >= release03 {
			incoming.Header = r.Header.Clone()
			incoming.Header.Del("Stream-Identity")
		}
		s.handler.ServeHTTP(w, incoming)
		s.mu.Lock()
		defer s.mu.Unlock()
		s.requests, s.sent = s.requests+1, s.sent+w.Body.Len()
		response := w.Result()
		if s.release >= release03 {
			response.Header.Del("Stream-Identity")
		}
		if s.release >= release02 {
			response.Header.Del("Stream-Retained-Offset")
			response.Header.Del("Etag")
		}
		if s.release == other {
			response.Header.Del("Stream-Snapshot-Offset")
		}
		return response
	}
	if s.around == nil {
		return serve(), nil
	}
	return s.around(r, serve)
}

// cost returns the requests of the copy and the bytes that it has received, since the last call.
func (s *site) cost() (requests, sent int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	requests, sent, s.requests, s.sent = s.requests, s.sent, 0, 0
	return requests, sent
}

func (s *site) location(prefix string) *Location {
	return &Location{
		URL:     &url.URL{Scheme: "http", Host: s.host, Path: "/v1/stream/" + prefix},
		Options: client.Options{HTTP: &http.Client{Transport: s}, Retry: client.Retry{Attempts: 2, First: 1, Max: 1}},
	}
}

// reply is a response to the test.
type reply struct {
	status int
	header http.Header
	body   string
}

func (r reply) ok() bool     { return r.status/100 == 2 }
func (r reply) next() string { return r.header.Get("Stream-Next-Offset") }

// try sends a request of the test. Headers are pairs of name and value.
func (s *site) try(method, path, body string, headers ...string) reply {
	r := httptest.NewRequest(method, "/v1/stream/"+path, strings.NewReader(body))
	r.Header.Set("Authorization", "Bearer test")
	for pair := range slices.Chunk(headers, 2) {
		r.Header.Set(pair[0], pair[1])
	}
	w := httptest.NewRecorder()
	s.handler.ServeHTTP(w, r)
	return reply{w.Code, w.Header(), w.Body.String()}
}

// do is try for a request that has to succeed.
func (s *site) do(method, path, body string, headers ...string) reply {
	s.t.Helper()
	r := s.try(method, path, body, headers...)
	if !r.ok() {
		s.t.Fatalf("%s %s: %d %s", method, path, r.status, r.body)
	}
	return r
}

func (s *site) create(name, contentType, body string, headers ...string) string {
	s.t.Helper()
	return s.do("PUT", name, body, append(headers, "Content-Type", contentType)...).next()
}

func (s *site) append(name, body string) string {
	s.t.Helper()
	return s.do("POST", name, body, "Content-Type", s.do("HEAD", name, "").header.Get("Content-Type")).next()
}

// compact publishes a snapshot at the tail, and trims up to it.
func (s *site) compact(name, state string) {
	s.t.Helper()
	at := s.do("HEAD", name, "").next()
	s.do("PUT", "__ds/snapshot/"+name+"?offset="+at, state)
	s.do("PUT", "__ds/retention/"+name+"?offset="+at, "")
}

// retain trims as the retention of a bucket does, which needs no snapshot.
func (s *site) retain(name, at string) {
	s.t.Helper()
	o, err := stream.ParseOffset(at)
	info, headErr := s.store.Head(s.t.Context(), stream.Name("v1/"+name))
	if err = errors.Join(err, headErr); err == nil {
		_, err = s.store.Change(s.t.Context(), &stream.Command{Op: stream.OpTrim, Name: info.Name, ID: info.ID, Position: o.Position, Automatic: true})
	}
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *site) backup() []byte {
	backup, err := s.store.Backup()
	if err != nil {
		s.t.Fatal(err)
	}
	return backup
}

func (s *site) restore(backup []byte) {
	if err := s.store.Restore(backup); err != nil {
		s.t.Fatal(err)
	}
}

// retained returns the data that a stream retains, or nothing if it is missing.
func (s *site) retained(name string) string {
	head := s.try("HEAD", name, "")
	if !head.ok() {
		return ""
	}
	return strings.ReplaceAll(s.do("GET", name+"?offset="+head.header.Get("Stream-Retained-Offset"), "").body, "\n", "")
}

// bootstrap returns the parts of a stream's bootstrap, with a bar between them.
func (s *site) bootstrap(name string) string {
	r := s.do("GET", "__ds/bootstrap/"+name, "")
	_, boundary, _ := strings.Cut(r.header.Get("Content-Type"), "boundary=")
	var parts []string
	for part := range strings.SplitSeq(r.body, "--"+boundary) {
		if _, data, found := strings.Cut(part, "\r\n\r\n"); found {
			parts = append(parts, strings.TrimSuffix(data, "\r\n"))
		}
	}
	return strings.Join(parts, "|")
}

// run is a job whose passes the test makes.
type run struct {
	*Job
	out, messages bytes.Buffer
}

// newRun copies the given streams below "s/", or else all.
func newRun(from, to *site, mayDelete bool, names ...string) *run {
	r := &run{}
	r.Job = &Job{
		From: from.location("s/"), To: to.location("s/"), Names: names, Prefix: names == nil, Delete: mayDelete, Follow: 1,
		Out: &r.out, Messages: &r.messages,
	}
	r.begin(1)
	r.schedule.retry.Longest = 1
	return r
}

// passes makes some passes. The error of a listing is left to the last one.
func (r *run) passes(ctx context.Context, n int) {
	for range n {
		_ = r.pass(ctx)
		r.wait()
	}
}

func (r *run) cutOver(ctx context.Context) error { return r.end(r.lastPass(ctx)) }
