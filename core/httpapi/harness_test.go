package httpapi

import (
	"bufio"
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"ursula/core/httpapi/access"
	"ursula/core/httpapi/httpapitest"
	"ursula/core/httpapi/pace"
	"ursula/core/httpapi/writev"
	"ursula/core/store"
	"ursula/core/stream"
)

// forever is a wait that no test sits out: whatever ends it must be an event.
const forever = time.Hour

// server is a handler behind a real HTTP server.
type server struct {
	t     *testing.T
	store *httpapitest.Store
	h     *Handler
	http  *httptest.Server
}

// serve starts a server; change may adjust the options.
func serve(t *testing.T, change func(*Options)) *server {
	t.Helper()
	return serveVersion(t, 1, change)
}

// serveVersion starts a server whose clients speak HTTP/1.1 or HTTP/2.
func serveVersion(t *testing.T, version int, change func(*Options)) *server {
	t.Helper()
	s := &server{t: t, store: httpapitest.New()}
	s.h = newHandler(s.store, change)
	s.http = httptest.NewUnstartedServer(pace.New(pace.Default(), 0).Handler(s.h))
	s.http.Listener = writev.Listener(s.http.Listener)
	s.http.Config.ConnContext = writev.Context
	protocols := new(http.Protocols)
	protocols.SetHTTP1(version == 1)
	protocols.SetUnencryptedHTTP2(version == 2)
	s.http.Config.Protocols = protocols
	s.http.Start()
	s.http.Client().Transport = &http.Transport{Protocols: protocols, DisableCompression: true}
	t.Cleanup(func() {
		s.h.DismissAll()
		s.http.Close()
		_ = s.h.Drain(context.Background()) // returns unless a request was not counted out
		if pages, watches := s.store.Sources(), s.store.Hub.Watches(); pages != 0 || watches != 0 {
			t.Errorf("%d pages and %d watches are not released", pages, watches)
		}
		if live, follow := s.h.reads.liveSlots, s.h.follows.slots; live.Free() != live.Size() || follow.Free() != follow.Size() {
			t.Error("slots are not released")
		}
		for _, m := range []*memory{s.h.appends.bodies.memory, s.h.reads.pages.responses} {
			if m.all.Free() != m.all.Size() || m.large.Free() != m.large.Size() {
				t.Errorf("memory of %s is not released", m.kind)
			}
		}
	})
	return s
}

func newHandler(st *httpapitest.Store, change func(*Options)) *Handler {
	opts := Options{
		Access:   access.AllowAll{},
		Writer:   st,
		Reader:   st,
		Records:  st,
		Tails:    st,
		Buckets:  st.Buckets(),
		Changes:  st.Feed,
		LongPoll: forever,
	}
	if change != nil {
		change(&opts)
	}
	return New(opts)
}

// reply is what came back from a request.
type reply struct {
	status int
	header http.Header
	body   string
}

// do sends a request to a path below Root, or to any that begins with a slash. Headers come as
// name, value pairs.
func (s *server) do(method, path, body string, headers ...string) reply {
	s.t.Helper()
	res := s.open(method, path, body, headers...)
	defer res.Body.Close()
	b, err := io.ReadAll(res.Body)
	if err != nil {
		s.t.Fatal(err)
	}
	return reply{res.StatusCode, res.Header, string(b)}
}

// open sends a request to a path below Root, or to a whole one.
func (s *server) open(method, path, body string, headers ...string) *http.Response {
	s.t.Helper()
	if !strings.HasPrefix(path, "/") {
		path = Root + path
	}
	req, err := http.NewRequest(method, s.http.URL+path, strings.NewReader(body))
	if err != nil {
		s.t.Fatal(err)
	}
	for i := 0; i < len(headers); i += 2 {
		req.Header.Set(headers[i], headers[i+1])
	}
	res, err := s.http.Client().Do(req)
	if err != nil {
		s.t.Fatal(err)
	}
	for name, lines := range res.Header {
		if len(lines) > 1 {
			s.t.Errorf("%s %s: %s has several lines, of which a proxy may read only one: %q", method, path, name, lines)
		}
	}
	if err := httpapitest.CheckExposed(res.Header); err != nil {
		s.t.Errorf("%s %s: %v", method, path, err)
	}
	return res
}

// create makes a stream of a content type with an initial body.
func (s *server) create(path, contentType, body string, headers ...string) reply {
	s.t.Helper()
	r := s.do("PUT", path, body, append(headers, "Content-Type", contentType)...)
	if r.status != http.StatusCreated {
		s.t.Fatalf("create: %d %s", r.status, r.body)
	}
	return r
}

// push appends without HTTP.
func (s *server) push(path, contentType, data string, closing bool) {
	s.t.Helper()
	push(s.t, s.store, path, contentType, data, closing)
}

func push(t *testing.T, st *httpapitest.Store, path, contentType, data string, closing bool) {
	t.Helper()
	c := stream.Command{Op: stream.OpAppend, Name: nameOf(path), Data: []byte(data), Close: closing}
	if data != "" {
		c.ContentType = contentType
	}
	if _, err := st.Append(context.Background(), &c); err != nil {
		t.Fatal(err)
	}
}

func nameOf(path string) stream.Name { return stream.Name(stream.DefaultBucket + "/" + path) }

// expect compares a reply's status and headers; "" demands that a header is
// absent.
func (s *server) expect(r reply, status int, headers ...string) {
	s.t.Helper()
	if r.status != status {
		s.t.Errorf("status %d, want %d: %s", r.status, status, r.body)
	}
	for i := 0; i < len(headers); i += 2 {
		if got := r.header.Get(headers[i]); got != headers[i+1] {
			s.t.Errorf("%s: %q, want %q", headers[i], got, headers[i+1])
		}
	}
}

// offset is a token of the stream that was made first.
func offset(position uint64) string { return offsetOf(1, position) }

// offsetOf is a token of the nth stream that was made.
func offsetOf(n, position uint64) string { return place(n, position).String() }

func place(n, position uint64) stream.Offset {
	return stream.Offset{Position: position, Incarnation: n * stream.MaxGroups}
}

// hookedReader runs hooks around reads.
type hookedReader struct {
	store.Reader
	after func(*store.Page)
}

func (r *hookedReader) Read(ctx context.Context, name stream.Name, q store.ReadRequest) (*store.Page, error) {
	page, err := r.Reader.Read(ctx, name, q)
	if err == nil && r.after != nil {
		r.after(page)
	}
	return page, err
}

// once makes a hook that does something after the first read only.
func once(do func()) func(*store.Page) {
	done := false
	return func(*store.Page) {
		if !done {
			done = true
			do()
		}
	}
}

// sseEvent is one parsed event.
type sseEvent struct{ kind, data string }

// sseReader parses events off a body as they come, as a browser does.
type sseReader struct {
	t      *testing.T
	r      *bufio.Reader
	lastID string
}

func newSSEReader(t *testing.T, body io.Reader) *sseReader {
	return &sseReader{t: t, r: bufio.NewReader(body)}
}

// next returns the next event, and false at the end. Blocks without data are no
// events, but their id counts.
func (s *sseReader) next() (sseEvent, bool) {
	var e sseEvent
	var lines []string
	id := s.lastID
	for {
		line, err := s.r.ReadString('\n')
		if err == io.EOF {
			return e, false
		}
		if err != nil {
			s.t.Fatalf("event stream broke: %v", err)
		}
		field, value, _ := strings.Cut(strings.TrimSuffix(line, "\n"), ":")
		value = strings.TrimPrefix(value, " ")
		switch {
		case line == "\n":
			s.lastID = id
			e.data = strings.Join(lines, "\n")
			if lines != nil {
				return e, true
			}
			e.kind = ""
		case field == "id":
			id = value
		case field == "event":
			e.kind = value
		case field == "data":
			lines = append(lines, value)
		}
	}
}

// expect demands the next events, as kind and data in turn. Cursors are cut out.
func (s *sseReader) expect(want ...string) {
	s.t.Helper()
	for i := 0; i < len(want); i += 2 {
		e, ok := s.next()
		if !ok {
			s.t.Fatalf("end of events, want %s %q", want[i], want[i+1])
		}
		if e.kind != want[i] || withoutCursor(e.data) != want[i+1] {
			s.t.Fatalf("got %s %q, want %s %q", e.kind, withoutCursor(e.data), want[i], want[i+1])
		}
	}
}

func (s *sseReader) expectEnd() {
	s.t.Helper()
	if e, ok := s.next(); ok {
		s.t.Fatalf("got %s %q, want the end", e.kind, e.data)
	}
}

func withoutCursor(data string) string {
	before, after, found := strings.Cut(data, `,"streamCursor":"`)
	if !found {
		return data
	}
	_, after, _ = strings.Cut(after, `"`)
	return before + after
}

// control is the data of a control event without its cursor.
func control(next uint64, flags string) string {
	return `{"streamNextOffset":"` + offset(next) + `"` + flags + `}`
}

const (
	upToDate = `,"upToDate":true`
	atEnd    = `,"upToDate":true,"streamClosed":true`
)

// newRequest is a request that has only headers.
func newRequest(headers ...string) *http.Request {
	r := httptest.NewRequest("PUT", Root+"s", nil)
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	return r
}
