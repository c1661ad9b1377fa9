package httpapi

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/httpapi/access"
	"ursula/core/httpapi/httpapitest"
	"ursula/core/httpapi/sse"
)

// granting allows everything with the same grant, and counts how often grants end.
type granting struct {
	ahead        time.Duration // how far the server's clock is ahead
	grant        access.Grant
	given, ended int
}

// Allow implements access.Policy.
func (g *granting) Allow(*http.Request, access.Operation, string) (access.Grant, error) {
	g.given++
	grant := g.grant
	grant.Done = func() { g.ended++ }
	return grant, nil
}

// ask sends a request to a handler whose policy is g.
func (g *granting) ask(st *httpapitest.Store, method, target string, headers ...string) *httptest.ResponseRecorder {
	h := newHandler(st, func(o *Options) {
		o.Access, o.Rotate = g, forever
		o.Now = func() time.Time { return time.Now().Add(g.ahead) }
	})
	w := httptest.NewRecorder()
	r := httptest.NewRequest(method, Root+target, strings.NewReader("x"))
	r.Header.Set("Content-Type", "text/plain")
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	h.ServeHTTP(w, r)
	return w
}

func TestLiveReadsEndWithTheCredential(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		st := httpapitest.New()
		createIn(t, st, "text/plain")
		for mode, status := range map[string]int{"sse": http.StatusOK, "long-poll": http.StatusNoContent} {
			const left = 20 * time.Second
			start := time.Now()
			g := &granting{ahead: time.Hour, grant: access.Grant{Until: start.Add(time.Hour + left)}}
			w := g.ask(st, "GET", "s?offset=now&live="+mode)
			synctest.Wait() // the grant of an SSE read ends after its response
			if took := time.Since(start); took != left || w.Code != status || g.ended != 1 {
				t.Errorf("%s: %d after %v, ended %d times", mode, w.Code, took, g.ended)
			}
			if end := sse.Last + string(sse.AppendOpenID(nil, place(1, 0))); mode == "sse" && !strings.HasSuffix(w.Body.String(), end) {
				t.Errorf("the last event is not %q: %q", end, w.Body)
			}
		}
	})
}

// TestEveryGrantEnds also sends requests that fail before or after the policy is asked.
func TestEveryGrantEnds(t *testing.T) { synctest.Test(t, everyGrantEnds) }

func everyGrantEnds(t *testing.T) {
	st := httpapitest.New()
	g := new(granting)
	for _, c := range []struct {
		method, target string
		headers        []string
	}{
		{"PUT", "s", nil}, {"PUT", "fork", []string{hForkedFrom, Root + "s"}},
		{"POST", "s", nil}, {"POST", "none", nil}, {"HEAD", "s", nil},
		{"GET", "s", nil}, {"GET", "s?offset=wrong", nil}, {"GET", "none", nil}, {"GET", "none?offset=-1&live=long-poll", nil},
		{"POST", "s", []string{hStreamClosed, "true"}},
		{"GET", "s?offset=-1&live=long-poll", nil},
		{"GET", "s?offset=-1&live=sse", nil}, {"GET", "none?offset=-1&live=sse", nil},
		{"GET", "s?offset=-1&live=sse", []string{hLastEventID, "wrong"}},
		// Nothing follows this offset.
		{"GET", "s?offset=-1&live=sse", []string{hLastEventID, offset(3)}},
		{"DELETE", "s", nil}, {"GET", "__ds/jwks.json", nil},
	} {
		before := g.given
		w := g.ask(st, c.method, c.target, c.headers...)
		synctest.Wait()
		if g.given == before || g.ended != g.given {
			t.Errorf("%s %s %q: %d, %d grants of which %d ended", c.method, c.target, c.headers, w.Code, g.given, g.ended)
		}
	}
}

func TestHijackedReadersEndTheirGrant(t *testing.T) {
	ended := make(chan struct{})
	s := serve(t, func(o *Options) {
		o.Access = grantFunc(func() access.Grant { return access.Grant{Until: time.Now(), Done: func() { close(ended) }} })
	})
	createIn(t, s.store, "text/plain")
	_, r := s.tail("s?offset=-1&live=sse")
	r.expect("control", control(0, upToDate))
	r.expectEnd()
	<-ended
}

// grantFunc gives what it returns.
type grantFunc func() access.Grant

// Allow implements access.Policy.
func (f grantFunc) Allow(*http.Request, access.Operation, string) (access.Grant, error) {
	return f(), nil
}

func TestPrivateResponses(t *testing.T) {
	st := httpapitest.New()
	createIn(t, st, "text/plain")
	push(t, st, "s", "text/plain", "x", true)
	public := new(granting).ask(st, "GET", "s").Header().Get("Etag")
	g := &granting{grant: access.Grant{Private: true}}
	if w := g.ask(st, "GET", "s", "If-None-Match", public); w.Code != http.StatusOK {
		t.Errorf("%d: a shared cache may go on with what it has from before", w.Code)
	}
	for _, query := range []string{"", "?offset=-1&live=long-poll", "?offset=-1&live=sse"} {
		for _, private := range []bool{false, true} {
			g := &granting{grant: access.Grant{Private: private}}
			head := g.ask(st, "GET", "s"+query).Header()
			cache, by := head.Get("Cache-Control"), fmt.Sprint(head["Vary"])
			if strings.HasPrefix(cache, "private") != private || strings.Contains(by, "Authorization") != private {
				t.Errorf("%q, private %v: Cache-Control: %s, Vary: %s", query, private, cache, by)
			}
		}
	}
}
