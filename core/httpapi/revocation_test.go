package httpapi

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"ursula/core/httpapi/access"
	"ursula/core/httpapi/httpapitest"
)

// watchedRead is a read that the test can revoke.
type watchedRead struct {
	live    bool
	revoke  func()
	stopped chan struct{}
}

// insist revokes until the read has ended, as a policy does.
func (r watchedRead) insist() {
	for tick := time.Tick(time.Millisecond); ; {
		select {
		case <-r.stopped:
			return
		case <-tick:
			r.revoke()
		}
	}
}

// serveRevocable starts a server that reports each read that watches its grant.
func serveRevocable(t *testing.T, version int) (*server, <-chan watchedRead) {
	reads := make(chan watchedRead, 1)
	watch := func(live bool, revoked func()) func() {
		var mu sync.Mutex
		read := watchedRead{live: live, stopped: make(chan struct{})}
		read.revoke = func() {
			mu.Lock()
			defer mu.Unlock()
			revoked()
		}
		reads <- read
		return func() {
			mu.Lock()
			defer mu.Unlock()
			revoked = func() {}
			close(read.stopped)
		}
	}
	return serveVersion(t, version, func(o *Options) {
		o.Rotate, o.Heartbeat = forever, forever
		o.Access = grantFunc(func() access.Grant { return access.Grant{Watch: watch} })
	}), reads
}

func eachVersion(t *testing.T, test func(t *testing.T, version int)) {
	for version := 1; version <= 2; version++ {
		t.Run(fmt.Sprint("HTTP", version), func(t *testing.T) { test(t, version) })
	}
}

func TestRevokedLiveReadsEndCleanly(t *testing.T) {
	eachVersion(t, func(t *testing.T, version int) {
		s, reads := serveRevocable(t, version)
		s.create("s", "text/plain", "")
		_, events := s.tail("s?offset=-1&live=sse")
		events.expect("control", control(0, upToDate))
		read := <-reads
		read.revoke()
		events.expectEnd()
		<-read.stopped

		polled := make(chan watchedRead)
		go func() {
			read := <-reads
			read.revoke()
			polled <- read
		}()
		s.expect(s.do("GET", "s?offset=now&live=long-poll", ""), http.StatusNoContent)
		poll := <-polled
		<-poll.stopped
		if !read.live || !poll.live {
			t.Errorf("watched as live: SSE %v, long-poll %v", read.live, poll.live)
		}
	})
}

func TestRevokedResponsesAreCutOff(t *testing.T) {
	const size = 24 << 20 // more than the buffers of a connection
	eachVersion(t, func(t *testing.T, version int) {
		s, reads := serveRevocable(t, version)
		s.do("PUT", "/docs", "")
		s.create("/docs/s", "text/plain", strings.Repeat("x", size))
		for _, path := range []string{"/docs/s", "/docs/s/bootstrap", "/docs/s?offset=-1&live=sse"} {
			res := s.open("GET", path, "")
			read := <-reads
			read.insist() // while the client reads nothing
			n, err := io.Copy(io.Discard, res.Body)
			res.Body.Close()
			if res.StatusCode != http.StatusOK || n >= size || !read.live && err == nil {
				t.Errorf("%s: status %d, %d bytes, error %v", path, res.StatusCode, n, err)
			}
		}
	})
}

// Creating a subscription can take minutes. The expiry of the credential does not end it.
func TestARevocationEndsTheCreationOfASubscription(t *testing.T) {
	var revocations []func()
	grant := access.Grant{Watch: func(live bool, revoked func()) func() {
		if live {
			t.Error("the request would end when its credential expires")
		}
		revocations = append(revocations, revoked)
		return func() {}
	}}
	var before, after error
	h := newHandler(httpapitest.New(), func(o *Options) {
		o.Access = grantFunc(func() access.Grant { return grant })
		o.Control = http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			before = r.Context().Err()
			for _, revoke := range revocations {
				revoke()
			}
			after = r.Context().Err()
		})
	})
	h.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest("PUT", Root+"__ds/subscriptions/s", nil))
	if before != nil || after == nil {
		t.Errorf("the request's context has the error %v before the revocation, and %v after it", before, after)
	}
}

// observedWriter calls a function before each write.
type observedWriter struct {
	http.ResponseWriter
	before func()
}

func (w observedWriter) Write(p []byte) (int, error) {
	w.before()
	return w.ResponseWriter.Write(p)
}

func TestListingsHoldAndWatchTheirGrantsWhileTheyAreSent(t *testing.T) {
	for _, path := range []string{Root + "__ds/streams", "/v1/buckets", Root + "__ds/subscriptions"} {
		var ended, watched, held bool
		grant := access.Grant{Done: func() { ended = true }, Watch: func(bool, func()) func() {
			watched = true
			return func() { watched = false }
		}}
		h := newHandler(httpapitest.New(), func(o *Options) { o.Access = grantFunc(func() access.Grant { return grant }) })
		h.ServeHTTP(observedWriter{httptest.NewRecorder(), func() { held = watched && !ended }}, httptest.NewRequest("GET", path, nil))
		if !held || !ended || watched {
			t.Errorf("%s: held while sent %v; afterwards ended %v, watched %v", path, held, ended, watched)
		}
	}
}
