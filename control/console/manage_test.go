package console_test

import (
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"

	"ursula/control/console"
	"ursula/core/httpapi"
	"ursula/core/httpapi/access"
	"ursula/core/httpapi/httpapitest"
)

func TestTheFormIsValidatedAsARequestIs(t *testing.T) {
	for _, c := range []struct {
		bucket, field, value string
		want                 int
	}{
		{"", "type", " text/plain; x=1 ", http.StatusSeeOther},
		{"", "type", "text/plain; x=\x1b", http.StatusBadRequest},
		{"", "type", "text/plain; x=\nforged", http.StatusBadRequest},
		{"", "type", "text/plain\n", http.StatusBadRequest},
		{"", "title", "\"caf\u00e9\"\n\\", http.StatusSeeOther},
		{"", "title", "caf\xe9", http.StatusBadRequest},
		{"", "name", "a\nb", http.StatusBadRequest},
		{"", "name", "__ds/attrs/a", http.StatusBadRequest},
		{"metrics", "name", "a", http.StatusNotFound},
	} {
		store := httpapitest.New()
		api := httpapi.New(httpapi.Options{Access: access.AllowAll{}, Writer: store, Reader: store, Tails: store, Buckets: store.Buckets()})
		form := url.Values{"name": {"a"}, "type": {"text/plain"}}
		form.Set(c.field, c.value)
		r := httptest.NewRequest(http.MethodPost, console.Root+"create?bucket="+c.bucket, strings.NewReader(form.Encode()))
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		w := httptest.NewRecorder()
		console.New(console.Options{Streams: api}).ServeHTTP(w, r)
		head := get(api, "/v1/stream/a")
		if w.Code != c.want || (head.Code == http.StatusOK) != (c.want == http.StatusSeeOther) || strings.HasSuffix(head.Header().Get("Content-Type"), " ") {
			t.Errorf("%s %q: status %d, want %d; the stream has %d %q", c.field, c.value, w.Code, c.want, head.Code, head.Header().Get("Content-Type"))
		}
	}
}

func TestTheFormCreatesStreamsThatHaveNoShortURL(t *testing.T) {
	store := httpapitest.New()
	api := httpapi.New(httpapi.Options{Access: access.AllowAll{}, Writer: store, Reader: store, Tails: store, Buckets: store.Buckets()})
	api.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest(http.MethodPut, "/docs", nil))
	pages := console.New(console.Options{Streams: api, URL: func(*http.Request) string { return "http://streams.test" }})
	for _, name := range []string{"a/b/c", "a/attrs", "streams", strings.Repeat("long", 200)} {
		form := url.Values{"name": {name}, "type": {"text/plain"}, "title": {"Minutes"}}
		r := httptest.NewRequest(http.MethodPost, console.Root+"create?bucket=docs", strings.NewReader(form.Encode()))
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		w := httptest.NewRecorder()
		pages.ServeHTTP(w, r)
		if read := get(api, httpapi.RootOf("docs")+name); w.Code != http.StatusSeeOther || read.Code != http.StatusOK {
			t.Fatalf("%s: the form got %d, and a read %d", name, w.Code, read.Code)
		}
		if page := get(pages, w.Header().Get("Location")); page.Code != http.StatusOK || !strings.Contains(page.Body.String(), "Minutes") {
			t.Errorf("%s: its page is %d %s", name, page.Code, page.Body)
		}
	}
}
