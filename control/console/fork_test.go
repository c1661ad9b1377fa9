package console_test

import (
	"html"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"

	"ursula/control/console"
	"ursula/core/httpapi"
	"ursula/core/httpapi/access"
	"ursula/core/httpapi/httpapitest"
)

// branches is a console above the real protocol, with the bucket acme and its stream of three
// messages.
type branches struct {
	t               *testing.T
	store           *httpapitest.Store
	streams, served http.Handler
}

const (
	sourceName = `<b>"chat"`
	sourcePath = "/acme/%3Cb%3E%22chat%22"
)

func newBranches(t *testing.T) *branches {
	store := httpapitest.New()
	b := &branches{t: t, store: store, streams: httpapi.New(httpapi.Options{
		Access:  access.AllowAll{},
		Writer:  store,
		Reader:  store,
		Tails:   store,
		Records: store,
		Buckets: store.Buckets(),
	})}
	b.served = console.New(console.Options{Streams: b.streams, Access: credentials{}, URL: func(*http.Request) string { return "http://streams.test" }})
	b.send(http.MethodPut, "/acme", `{"max_bytes":1000000}`)
	b.send(http.MethodPut, sourcePath, `[{"record":7},{"record":7},{"record":7}]`)
	return b
}

func (b *branches) send(method, path, body string, headers ...string) http.Header {
	b.t.Helper()
	r, w := httptest.NewRequest(method, path, strings.NewReader(body)), httptest.NewRecorder()
	r.Header.Set("Content-Type", "application/json")
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	if b.streams.ServeHTTP(w, r); w.Code >= 300 {
		b.t.Fatalf("%s %s: %d %s", method, path, w.Code, w.Body)
	}
	return w.Header()
}

// shows checks a page for texts, and that no name has become an element.
func (b *branches) shows(page string, status int, texts ...string) string {
	b.t.Helper()
	w := get(b.served, console.Root+page)
	for _, text := range texts {
		if w.Code != status || !strings.Contains(html.UnescapeString(w.Body.String()), text) || strings.Contains(w.Body.String(), "<b>") {
			b.t.Errorf("%s lacks %q: %d %s", page, text, w.Code, w.Body)
		}
	}
	return w.Body.String()
}

func TestAForkShowsItsSourceAndMessageNumber(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, link := newBranches(t), "stream?bucket=acme&name="+url.QueryEscape(sourceName)
		start := b.send(http.MethodHead, sourcePath, "").Get("Stream-Retained-Offset")
		for _, n := range []string{"0", "2", "3"} {
			b.send(http.MethodPut, "/acme/at"+n, "", "Stream-Forked-From", sourcePath, "Stream-Fork-Offset", start, "Stream-Fork-Sub-Offset", n)
			b.shows("stream?bucket=acme&name=at"+n, http.StatusOK, `href="`+console.Root+link+`"`, "before message "+n+" ")
			b.send(http.MethodPost, "/acme/at"+n, `[{"record":8},"`+strings.Repeat("x", 5000)+`"]`)
			b.shows("stream?bucket=acme&name=at"+n, http.StatusOK, "before message "+n+" ")
		}
		b.send(http.MethodPut, "/acme/text", "abc", "Content-Type", "text/plain")
		b.send(http.MethodPut, "/acme/more", "def", "Content-Type", "text/plain", "Stream-Forked-From", "text")
		b.shows("stream?bucket=acme&name=more", http.StatusOK, "after 3 B ")
		if page := b.shows(link, http.StatusOK); strings.Contains(page, "Fork of") {
			t.Errorf("a stream that is no fork: %s", page)
		}
	})
}

func TestABucketShowsWhatFillsIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBranches(t)
		b.send(http.MethodPut, "/acme/%3Cb%3Efork", "", "Stream-Forked-From", sourcePath)
		if page := b.shows("?bucket=acme", http.StatusOK); strings.Contains(page, "Deleted") || strings.Count(page, `"muted stored"`) != 1 {
			t.Errorf("want no deleted streams, and stored bytes only for the fork: %s", page)
		}
		b.shows("?bucket=acme", http.StatusOK, `42 B<span class="muted stored">0 B stored`)
		b.shows("stream?bucket=acme&name=%3Cb%3Efork", http.StatusOK, `id="size">42 B<`)
		b.send(http.MethodPost, sourcePath, `"`+strings.Repeat("x", 900_000)+`"`)
		b.send(http.MethodDelete, sourcePath, "")
		row := []string{sourceName, `<td class="number">900 kB</td>`, `name=%3Cb%3Efork"><bdi><b>fork`}
		b.shows("?bucket=acme", http.StatusOK, append(row, "900 kB of 1.0 MB", `href="#deleted">1 stream`, `id="deleted"`)...)
		b.shows("stream?bucket=acme&name="+url.QueryEscape(sourceName), http.StatusGone, row...)

		at := b.send(http.MethodPut, "/acme/doc", "1").Get("Stream-Next-Offset")
		b.send(http.MethodPut, "/acme/doc/snapshot/"+at, strings.Repeat("1", 50_000))
		b.shows("?bucket=acme", http.StatusOK, "50.0 kB stored")
	})
}
