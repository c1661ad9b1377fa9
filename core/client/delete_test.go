package client

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
)

// unseen is a server whose HEAD shows no stream. A stream may exist all the same.
type unseen struct {
	exists   atomic.Bool
	lastSent atomic.Pointer[http.Request]
}

func (u *unseen) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	u.lastSent.Store(r.Clone(r.Context()))
	status, code := http.StatusNotFound, "stream-not-found"
	switch {
	case r.Method == http.MethodHead, !u.exists.Load():
	case r.Header.Get("Stream-Identity-Match") != "":
		status, code = http.StatusPreconditionFailed, "identity-mismatch"
	default:
		u.exists.Store(false)
		w.WriteHeader(http.StatusNoContent)
		return
	}
	w.Header().Set(headerContentType, "application/problem+json")
	w.WriteHeader(status)
	_, _ = fmt.Fprintf(w, `{"type":"urn:ursula:problem:%s"}`, code)
}

func (u *unseen) deleteIfExists(t *testing.T) bool {
	t.Helper()
	server := httptest.NewServer(u)
	defer server.Close()
	s, err := Open(server.URL+"/stream", Options{})
	if err != nil {
		t.Fatal(err)
	}
	existed, err := s.DeleteIfExists(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return existed
}

func TestALateDeleteOfAMissingStreamSparesANewOne(t *testing.T) {
	var u unseen
	if u.deleteIfExists(t) {
		t.Error("the missing stream existed")
	}
	u.exists.Store(true)
	u.ServeHTTP(httptest.NewRecorder(), u.lastSent.Load())
	if !u.exists.Load() {
		t.Error("a delayed copy of the DELETE has deleted the new stream")
	}
}

func TestAStreamThatHeadHidesIsDeleted(t *testing.T) {
	var u unseen
	u.exists.Store(true)
	if existed := u.deleteIfExists(t); !existed || u.exists.Load() {
		t.Errorf("existed is %t, and the stream still exists: %t", existed, u.exists.Load())
	}
}
