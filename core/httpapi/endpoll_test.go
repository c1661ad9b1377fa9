package httpapi

import (
	"cmp"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/httpapi/httpapitest"
)

func TestPollsAfterTheEndArePaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		st := httpapitest.New()
		h := newHandler(st, nil)
		defer h.stopLive()
		do := func(method, target, body string) (*httptest.ResponseRecorder, time.Duration) {
			w, r, began := httptest.NewRecorder(), httptest.NewRequest(method, Root+target, strings.NewReader(body)), time.Now()
			if body != "" {
				r.Header.Set("Content-Type", "text/plain")
			}
			h.ServeHTTP(w, r)
			return w, time.Since(began)
		}
		do("PUT", "s", "hello")
		do("PUT", "open", "hello")
		push(t, st, "s", "", "", true)
		end := "s?live=long-poll&offset=" + offset(5)
		poll := func(query string, want time.Duration) http.Header {
			t.Helper()
			w, took := do("GET", end+query, "")
			head := w.Header()
			if w.Code != 204 || head.Get(hStreamClosed) != "true" || head.Get(hStreamUpToDate) != "true" || took != want {
				t.Fatalf("%q: %d %v after %v, want the end after %v", query, w.Code, head, took, want)
			}
			return head
		}

		cursor := "1000"
		for _, want := range []time.Duration{0, 0, 0, endPause, endPause} {
			head := poll("&cursor="+cursor, want)
			if cached := head.Get("Cache-Control") != "no-store"; cached != (want == 0) {
				t.Errorf("Cache-Control is %q after a pause of %v", head.Get("Cache-Control"), want)
			}
			cursor = cmp.Or(head.Get(hStreamCursor), cursor)
		}
		for _, other := range []string{"", "&cursor=1000", "&cursor=x", "&cursor=9000000000000004"} {
			poll(other, 0)
		}
		poll("&timeout_ms=5&cursor="+cursor, 5*time.Millisecond)

		// Data is never delayed, and the count does not become the cursor of an open stream.
		for _, name := range []string{"s", "open"} {
			w, took := do("GET", name+"?live=long-poll&offset=-1&cursor="+cursor, "")
			if next := w.Header().Get(hStreamCursor); w.Body.String() != "hello" || took != 0 || len(next) >= len(cursor) {
				t.Errorf("%s: %q with cursor %q after %v", name, w.Body, next, took)
			}
		}

		time.AfterFunc(time.Millisecond, h.stopLive)
		poll("&cursor="+cursor, time.Millisecond)
	})
}
