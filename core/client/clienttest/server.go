// Package clienttest provides a minimal in-memory stream server for testing clients. It persists
// nothing, validates little, and is not a reference implementation.
package clienttest

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"testing"
)

// New starts a server that stops with the test, and returns the root under which
// streams are created.
func New(t testing.TB) (root string) {
	h := httptest.NewServer(Handler())
	t.Cleanup(func() {
		h.CloseClientConnections() // live readers would keep Close waiting
		h.Close()
	})
	return h.URL + "/v1/stream"
}

// Handler returns a server without a listener.
func Handler() http.Handler { return &server{streams: make(map[string]*stream)} }

// server is a set of streams by path.
type server struct {
	mu      sync.Mutex
	streams map[string]*stream
}

// stream is one stream. The server's lock guards it.
type stream struct {
	mediaType string
	ttl       string // shown, but not enforced
	data      []byte
	closed    bool
	nextSeq   map[string]int // by producer
	changed   chan struct{}  // closed and replaced with every change
}

func (s *server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if root, found := strings.CutSuffix(r.URL.Path, "__ds/streams"); found {
		s.list(w, r, root)
		return
	}
	switch r.Method {
	case http.MethodPut:
		s.create(w, r)
	case http.MethodPost:
		s.append(w, r)
	case http.MethodDelete:
		s.delete(w, r)
	default:
		s.read(w, r)
	}
}

func (s *server) create(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	s.mu.Lock()
	defer s.mu.Unlock()
	st, found := s.streams[r.URL.Path]
	if !found {
		st = &stream{
			mediaType: r.Header.Get("Content-Type"), closed: r.Header.Get("Stream-Closed") == "true",
			nextSeq: make(map[string]int), changed: make(chan struct{}), ttl: r.Header.Get("Stream-TTL"),
		}
		st.add(body)
		s.streams[r.URL.Path] = st
	}
	st.describe(w.Header(), len(st.data))
	if !found {
		w.WriteHeader(http.StatusCreated)
	}
}

func (s *server) append(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	s.mu.Lock()
	defer s.mu.Unlock()
	st, found := s.streams[r.URL.Path]
	if !found {
		http.Error(w, "no such stream", http.StatusNotFound)
		return
	}
	if st.closed && len(body) > 0 {
		st.describe(w.Header(), len(st.data))
		http.Error(w, "closed", http.StatusConflict)
		return
	}
	status := st.sequence(r.Header, w.Header())
	if status == http.StatusOK {
		st.add(body)
		st.closed = st.closed || r.Header.Get("Stream-Closed") == "true"
		close(st.changed)
		st.changed = make(chan struct{})
	}
	if r.Header.Get("Producer-Id") == "" {
		status = http.StatusNoContent
	}
	st.describe(w.Header(), len(st.data))
	w.WriteHeader(status)
}

// sequence returns 200 if an append is new, and counts it if it comes from a producer. Like a
// server without extensions, it refuses Producer-Seq-Range.
func (st *stream) sequence(request, response http.Header) (status int) {
	id := request.Get("Producer-Id")
	if id == "" {
		return http.StatusOK
	}
	seq, err := strconv.Atoi(request.Get("Producer-Seq"))
	if err != nil {
		return http.StatusBadRequest
	}
	status = http.StatusNoContent
	if seq == st.nextSeq[id] {
		st.nextSeq[id]++
		status = http.StatusOK
	}
	response.Set("Producer-Seq", strconv.Itoa(st.nextSeq[id]-1))
	return status
}

func (s *server) delete(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.streams, r.URL.Path)
	w.WriteHeader(http.StatusNoContent)
}

// add stores data. JSON is kept as messages with a comma after each.
func (st *stream) add(data []byte) {
	if st.json() && len(data) > 0 {
		text := strings.TrimSuffix(strings.TrimPrefix(string(data), "["), "]")
		data = []byte(text + ",")
	}
	st.data = append(st.data, data...)
}

func (st *stream) json() bool { return st.mediaType == "application/json" }

// describe sets the headers of an answer that ends at n.
func (st *stream) describe(h http.Header, n int) {
	h.Set("Content-Type", st.mediaType)
	h.Set("Stream-Next-Offset", offset(n))
	h.Set("Stream-Cursor", "1")
	if st.ttl != "" {
		h.Set("Stream-TTL", st.ttl)
	}
	if n == len(st.data) {
		h.Set("Stream-Up-To-Date", "true")
	}
	if n == len(st.data) && st.closed {
		h.Set("Stream-Closed", "true")
	}
}

func offset(n int) string { return fmt.Sprintf("o%010d", n) }
