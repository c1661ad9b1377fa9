package httpapi

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"ursula/core/awareness"
	"ursula/core/httpapi/access"
	"ursula/core/store"
	"ursula/core/stream"
)

const (
	cursorsURL  = "doc?awareness=default"
	documentLog = "text of the document"
)

// serveDocument starts a server with the stream "doc", and checks in the end that this is
// unchanged.
func serveDocument(t *testing.T, version int, change func(*Options)) *server {
	s := serveVersion(t, version, change)
	s.create("doc", awarenessType, documentLog)
	t.Cleanup(func() {
		if info, err := s.store.Head(context.Background(), nameOf("doc")); err != nil || info.Tail != uint64(len(documentLog)) || info.Closed {
			t.Errorf("the document has changed: %+v, %v", info, err)
		}
	})
	return s
}

// announce posts an awareness message, and returns its offset.
func (s *server) announce(path, message string) string {
	s.t.Helper()
	r := s.do("POST", path, message)
	s.expect(r, 204, "Cache-Control", "no-store", hStreamExtensions, tokenAwareness)
	return r.header.Get(hStreamNextOffset)
}

func (s *server) expectYjsError(r reply, status int, code string) {
	s.t.Helper()
	var body struct {
		Error struct{ Code, Message string }
	}
	s.expect(r, status, "Cache-Control", "no-store", hStreamExtensions, tokenAwareness)
	if err := json.Unmarshal([]byte(r.body), &body); err != nil || body.Error.Code != code || body.Error.Message == "" {
		s.t.Errorf("body %s, want the code %s", r.body, code)
	}
}

func TestAwarenessChannelsAreCreatedAndDeleted(t *testing.T) {
	s := serveDocument(t, 1, nil)
	s.expect(s.do("PUT", cursorsURL, ""), 200)
	s.expect(s.do("HEAD", "doc?awareness=a", ""), 200, "Content-Type", awarenessType, hStreamExtensions, tokenAwareness)
	s.expect(s.do("GET", "doc?awareness=a", ""), 200)
	s.expectYjsError(s.do("DELETE", "doc?awareness=a", ""), 404, "STREAM_NOT_FOUND")
	s.expect(s.do("PUT", "doc?awareness=a", ""), 201)
	s.expect(s.do("PUT", "doc?awareness=a", ""), 200)
	s.announce("doc?awareness=a", "1")
	s.announce("doc?awareness=b", "2")
	s.expect(s.do("DELETE", "doc?awareness=a", ""), 204)
	if a, b := s.do("GET", "doc?awareness=a", "").body, s.do("GET", "doc?awareness=b", "").body; a != "" || b != "2" {
		t.Errorf("the channels have %q and %q", a, b)
	}
	s.expect(s.do("PUT", "doc?awareness=b", ""), 200)
	s.expect(s.do("DELETE", cursorsURL, ""), 204)
	s.expectYjsError(s.do("PATCH", cursorsURL, ""), 405, "INVALID_REQUEST")
}

func TestAwarenessEndsWithItsStream(t *testing.T) {
	s := serve(t, nil)
	s.create("doc", "text/plain", "closed", hStreamClosed, "true")
	s.announce("doc?awareness=a", "old")
	_, events := s.tail(cursorsURL + "&offset=now&live=sse")
	events.next()
	list := s.reports("POST", followPath, `{"streams":[{"stream_id":"doc","awareness":"a"}]}`)
	list.report()

	s.expect(s.do("DELETE", "doc", ""), 204)
	for _, method := range []string{"POST", "GET", "PUT", "DELETE"} {
		s.expectYjsError(s.do(method, "doc?awareness=a", map[string]string{"POST": "x"}[method]), 404, "DOCUMENT_NOT_FOUND")
	}
	s.expect(s.do("HEAD", "doc", ""), 404)
	events.expectEnd()
	if e, _ := list.next(); e.kind != "error" || !strings.HasPrefix(e.data, `{"stream_id":"doc","awareness":"a","status":404`) {
		t.Errorf("the list got %v", e)
	}
	list.expectEnd()

	s.create("doc", "text/plain", "")
	if r := s.do("GET", "doc?awareness=a&offset=-1", ""); r.status != 200 || r.body != "" {
		t.Errorf("the new stream has %d %q", r.status, r.body)
	}
	s.expect(s.do("PUT", "doc?awareness=a", ""), 201)
}

func TestNoAwarenessRequestTouchesTheStream(t *testing.T) {
	s := serveDocument(t, 1, nil)
	for _, query := range []string{
		"awareness", "awareness=", "awareness=%ff", "awareness=%", "awareness=a&awareness=b", "x=1;awareness=a", "max_bytes=1;awareness=a",
		"awareness=a;x=1", "awareness=" + strings.Repeat("n", awareness.MaxName+1), strings.Repeat("x&", 20000) + "awareness=a",
	} {
		for _, method := range []string{"POST", "DELETE", "PUT", "GET"} {
			s.expectYjsError(s.do(method, "doc?"+query, "x", "Content-Type", awarenessType), 400, "INVALID_REQUEST")
		}
	}
	s.announce("doc?%61wareness=default", "x")
	s.expect(s.do("PUT", "/work", ""), 201)
	s.create("/work/key/doc", "text/plain", "")
	s.expect(s.do("DELETE", "/work/key/doc?awareness=default", ""), 204, hStreamExtensions, tokenAffinity+", "+tokenAwareness)
	s.expect(s.do("HEAD", "/work/key/doc", ""), 200)
	s.expect(s.do("POST", cursorsURL, "x", hStreamClosed, "true", hProducerID, "p"), 204, hIgnored, "Producer-Id, Stream-Closed", hStreamClosed, "")
	s.expect(s.do("POST", cursorsURL, "", hStreamClosed, "true"), 400)
	for _, condition := range []string{hIfMatch, hExpectedOffset, hIncarnation} {
		s.expect(s.do("POST", cursorsURL, "x", condition, "*"), 400)
	}
	s.expect(s.do("PUT", cursorsURL, "x"), 413)
	for _, query := range []string{"record=0", "live=sse", "offset=1", "offset=snapshot", "offset=now&live=yes"} {
		s.expect(s.do("GET", cursorsURL+"&"+query, ""), 400)
	}
	for _, request := range []string{
		"POST __ds/append-batch/doc", "PUT __ds/attrs/doc", "PUT __ds/snapshot/doc", "PUT __ds/retention/doc", "GET __ds/bootstrap/doc",
		"POST __ds/streams", "DELETE /work", "POST /work/k/$transaction", "DELETE __ds/subscriptions/s",
	} {
		method, path, _ := strings.Cut(request, " ")
		if r := s.do(method, path+"?awareness=default", "{}"); r.status != 400 || !strings.Contains(r.body, "awareness is not supported") {
			t.Errorf("%s: %d %s", request, r.status, r.body)
		}
	}
}

func TestAwarenessRequestsGoElsewhere(t *testing.T) {
	s := serve(t, func(o *Options) {
		o.Elsewhere = func(w http.ResponseWriter, _ *http.Request) error {
			w.WriteHeader(http.StatusTeapot)
			return nil
		}
	})
	for _, method := range []string{"GET", "HEAD", "POST", "PUT", "DELETE"} {
		s.expect(s.do(method, cursorsURL, ""), http.StatusTeapot)
	}
}

func TestAwarenessReadsContinueEachOther(t *testing.T) {
	eachVersion(t, func(t *testing.T, version int) {
		s := serveDocument(t, version, nil)
		s.announce(cursorsURL, "before")
		start := s.do("GET", cursorsURL+"&offset=now&live=false", "")
		s.expect(start, 200, hStreamUpToDate, "true", "Content-Length", "0", "Cache-Control", "no-store", "Etag", "")
		from := cursorsURL + "&offset=" + start.header.Get(hStreamNextOffset)
		s.expect(s.do("GET", from+"&live=long-poll&timeout_ms=1", ""), 204, hStreamNextOffset, start.header.Get(hStreamNextOffset))

		first, second := s.announce(cursorsURL, "one"), s.announce(cursorsURL, "two")
		s.expect(s.do("GET", from+"&max_bytes=5", ""), 200, "Content-Length", "3", hStreamNextOffset, first, hStreamUpToDate, "")
		if r := s.do("GET", from+"&live=long-poll", ""); r.body != "onetwo" || r.header.Get(hStreamNextOffset) != second || r.header.Get(hStreamCursor) == "" {
			t.Errorf("long-poll: %+v", r)
		}
		polled := make(chan reply)
		go func() { polled <- s.do("GET", cursorsURL+"&live=long-poll&offset="+second, "") }()

		response := s.open("GET", from+"&live=sse", "", hLastEventID, first)
		defer response.Body.Close()
		s.expect(reply{response.StatusCode, response.Header, ""}, 200, hSSEDataEncoding, "base64", "Cache-Control", "no-store, no-transform")
		events := newSSEReader(t, response.Body)
		events.expect("data", "dHdv", "control", `{"streamNextOffset":"`+second+`"`+upToDate+`}`)
		third := s.announce(cursorsURL, "\x00\n")
		events.expect("data", "AAo=", "control", `{"streamNextOffset":"`+third+`"`+upToDate+`}`)
		if r := <-polled; r.body != "\x00\n" {
			t.Errorf("long-poll: %+v", r)
		}
		if err := s.h.Drain(t.Context()); err != nil {
			t.Fatal(err)
		}
		events.expectEnd()
	})
}

func TestLargeAwarenessMessagesStayWhole(t *testing.T) {
	s := serveDocument(t, 1, nil)
	large := strings.Repeat("x", awareness.MaxMessage)
	s.expectYjsError(s.do("POST", cursorsURL, large+"x"), 413, "INVALID_REQUEST")
	s.announce(cursorsURL, large)
	s.announce(cursorsURL, large)
	_, events := s.tail(cursorsURL + "&offset=-1&live=sse")
	list := s.reports("POST", followPath, `{"streams":[{"stream_id":"doc","awareness":"default","offset":"-1"}]}`)
	list.report()
	for i := range 2 {
		data, _ := events.next()
		control, _ := events.next()
		if len(data.data) != (len(large)+2)/3*4 || strings.Contains(control.data, upToDate) != (i == 1) || string(list.report().Base64) != large {
			t.Errorf("message %d: %d bytes, %s", i, len(data.data), control.data)
		}
	}
	r := s.do("POST", cursorsURL, large)
	for r.status == http.StatusNoContent {
		r = s.do("POST", cursorsURL, large)
	}
	s.expectYjsError(r, 429, "RATE_LIMITED")
	s.expect(r, 429, "Retry-After", "1")
}

func TestAwarenessNeedsThePermissionsOfTheStream(t *testing.T) {
	for method, op := range map[string]string{"GET": "read", "HEAD": "read", "POST": "append", "PUT": "create", "DELETE": "delete"} {
		r, _ := http.NewRequest(method, Root+cursorsURL, untouched{t})
		if answer, _ := refused(t, op+" v1/doc", r); answer.Code != http.StatusForbidden {
			t.Errorf("%s: %d", method, answer.Code)
		}
	}
	s := serveDocument(t, 1, func(o *Options) {
		o.Access = policy(func(question string) error {
			return map[string]error{"read v1/doc": access.ErrHidden, "read v1/none": nil}[question]
		})
	})
	if hidden, missing := s.do("GET", cursorsURL, ""), s.do("GET", "none?awareness=default", ""); hidden.status != 404 || hidden.body != missing.body {
		t.Errorf("hidden: %s, missing: %s", hidden.body, missing.body)
	}
}

func TestRevokedAwarenessReadsEnd(t *testing.T) {
	eachVersion(t, func(t *testing.T, version int) {
		s, reads := serveRevocable(t, version)
		s.create("doc", "text/plain", "")
		_, events := s.tail(cursorsURL + "&offset=now&live=sse")
		events.next()
		(<-reads).revoke()
		events.expectEnd()
		go func() { (<-reads).revoke() }()
		s.expect(s.do("GET", cursorsURL+"&offset=now&live=long-poll", ""), http.StatusNoContent)
	})
}

func TestAListIncludesAwareness(t *testing.T) {
	var forbidden, unavailable atomic.Bool
	s := serveDocument(t, 1, func(o *Options) {
		o.Access = policy(func(question string) error {
			if question == "read v1/secret" || question == "read v1/doc" && forbidden.Load() {
				return access.ErrDenied
			}
			return nil
		})
	})
	s.create("late", "text/plain", "")
	s.store.Before = func(_ string, name stream.Name) error {
		if name == nameOf("late") && !unavailable.Swap(true) {
			return store.ErrUnavailable
		}
		return nil
	}
	before := s.announce(cursorsURL, "before")
	rs := s.reports("POST", followPath, `{"streams":[{"stream_id":"doc"},{"stream_id":"doc","awareness":"default"},
		{"stream_id":"secret","awareness":"a"},{"stream_id":"none","awareness":"a"},{"stream_id":"late","awareness":"a"}]}`)
	var got bytes.Buffer
	for range 6 {
		e, _ := rs.next()
		fmt.Fprintln(&got, e.kind, e.data)
	}
	for _, want := range []string{
		`data {"stream_id":"doc","next_offset"`, `awareness {"stream_id":"doc","awareness":"default","next_offset":"` + before + `"}`,
		`error {"stream_id":"secret","awareness":"a","status":403`, `error {"stream_id":"none","awareness":"a","status":404`,
		`delayed {"stream_id":"late","awareness":"a","status":503`, `awareness {"stream_id":"late","awareness":"a",`,
	} {
		if !strings.Contains(got.String(), want) {
			t.Errorf("no %s in\n%s", want, &got)
		}
	}
	at := s.announce(cursorsURL, "hello")
	rs.expect("awareness", `{"stream_id":"doc","awareness":"default","next_offset":"`+at+`","base64":"aGVsbG8="}`)

	resumed := s.reports("POST", followPath, `{"streams":[{"stream_id":"doc","awareness":"default","offset":"`+before+`"}]}`)
	if first, second := resumed.report(), resumed.report(); first.Next != before || string(second.Base64) != "hello" {
		t.Errorf("resumed with %+v and %+v", first, second)
	}
	forbidden.Store(true)
	s.announce(cursorsURL, "secret")
	if r := resumed.report(); r.event != "error" || r.Status != 403.0 {
		t.Errorf("after a revocation: %+v", r)
	}
	resumed.expectEnd()

	for _, entries := range []string{`"awareness":""}`, `"awareness":null}`, `"awareness":"a"},{"stream_id":"doc","awareness":"a"}`} {
		s.expect(s.do("POST", followPath, `{"streams":[{"stream_id":"doc",`+entries+`]}`), 400)
	}
}

func TestAListLosesAnIdleChannelAtARevocation(t *testing.T) {
	var forbidden atomic.Bool
	recheck := make(chan func(), 1)
	s := serveDocument(t, 1, func(o *Options) {
		o.Access = notifying{recheck, policy(func(question string) error {
			if question == "read v1/doc" && forbidden.Load() {
				return access.ErrDenied
			}
			return nil
		})}
	})
	rs := s.reports("POST", followPath, `{"streams":[{"stream_id":"doc","awareness":"default"}]}`)
	rs.report()
	forbidden.Store(true)
	(<-recheck)()
	if r := rs.report(); r.event != "error" || r.Status != 403.0 {
		t.Errorf("%+v", r)
	}
}

// notifying is a policy that hands out the callbacks of Grant.Notify.
type notifying struct {
	callbacks chan<- func()
	policy    policy
}

// Allow implements access.Policy.
func (n notifying) Allow(r *http.Request, op access.Operation, name string) (access.Grant, error) {
	grant, err := n.policy.Allow(r, op, name)
	grant.Notify = func(changed func()) func() {
		n.callbacks <- changed
		return func() {}
	}
	return grant, err
}
