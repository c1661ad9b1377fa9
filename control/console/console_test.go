package console_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	"ursula/control/console"
	"ursula/control/placement"
	"ursula/core/httpapi/access"
	"ursula/integration/lib/testtier"
)

const _ = testtier.SlowPackage

// streams plays the public protocol. It wants a token, and notes the paths that it is asked for.
type streams struct{ asked []string }

const token = "secret-1"

func (s *streams) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.asked = append(s.asked, r.Method+" "+r.URL.Path)
	if r.Header.Get("Authorization") != "Bearer "+token {
		w.WriteHeader(http.StatusUnauthorized)
		return
	}
	if r.Method == http.MethodHead {
		w.Header().Set("Content-Type", "text/html")
		w.Header().Set("Stream-Next-Offset", "0000000000001500_0000000000000010")
		return
	}
	_, _ = io.WriteString(w, `{"streams":[{"stream_id":"<script>alert(1)</script>","content_type":"text/html","size":1500}]}`)
}

// credentials permit what brings the token. Without one, all may administer.
type credentials struct{}

func (credentials) Allow(r *http.Request, _ access.Operation, _ string) (access.Grant, error) {
	return access.Grant{Private: r.Header.Get("Authorization") == "Bearer "+token}, nil
}

func open(public bool) (*streams, http.Handler) {
	s := &streams{}
	return s, console.New(console.Options{
		Streams: s,
		Access:  credentials{},
		Public:  public,
		History: noHistory,
		URL:     func(*http.Request) string { return "http://streams.test" },
		Status: func() (placement.Status, bool) {
			return placement.Status{Members: []placement.MemberStatus{{ID: "node-7"}}}, true
		},
	})
}

// get sends a request with headers, given as name and value in turns.
func get(h http.Handler, path string, headers ...string) *httptest.ResponseRecorder {
	r := httptest.NewRequest(http.MethodGet, path, nil)
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w
}

func TestNamesOfStreamsAreTextInPages(t *testing.T) {
	_, h := open(false)
	for _, path := range []string{"", "stream?name=%3Cscript%3Ealert(1)%3C/script%3E", "?prefix=%3Cscript%3E"} {
		w := get(h, console.Root+path, "Cookie", "ursula-console="+token)
		if w.Code != http.StatusOK || strings.Contains(w.Body.String(), "<script>") || !strings.Contains(w.Body.String(), "&lt;script&gt;") {
			t.Errorf("%q: %d %s", path, w.Code, w.Body)
		}
		if policy := w.Header().Get("Content-Security-Policy"); !strings.Contains(policy, "script-src 'self';") {
			t.Errorf("%q may run scripts: %s", path, policy)
		}
	}
}

func TestAPersonSignsInWithAToken(t *testing.T) {
	_, h := open(true)
	if w := get(h, console.Root); w.Code != http.StatusUnauthorized || !strings.Contains(w.Body.String(), `name="token"`) {
		t.Errorf("without a token: %d %s", w.Code, w.Body)
	}
	const page = console.Root + "stream?name=a%26b"
	if w := get(h, page); !strings.Contains(w.Body.String(), `name="page" value="`+page+`"`) {
		t.Errorf("the form forgets the page: %s", w.Body)
	}
	r := httptest.NewRequest(http.MethodPost, console.Root+"sign-in", strings.NewReader(url.Values{"token": {token + "\n"}, "page": {page}}.Encode()))
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	cookies := w.Result().Cookies()
	if len(cookies) != 1 || !cookies[0].HttpOnly || cookies[0].SameSite != http.SameSiteStrictMode || cookies[0].Path != console.Root {
		t.Fatalf("signed in: %d with the cookies %v", w.Code, cookies)
	}
	if at := w.Header().Get("Location"); at != page {
		t.Errorf("a person who wanted %s gets %s", page, at)
	}
	if w := get(h, console.Root, "Cookie", cookies[0].Name+"="+cookies[0].Value); w.Code != http.StatusOK {
		t.Errorf("signed in: %d", w.Code)
	}
}

func TestOnlyPagesOfTheConsoleReachStreams(t *testing.T) {
	const path = "/v1/stream/a//b/../c"
	for name, c := range map[string]struct {
		headers []string
		want    int
	}{
		"a script of a page": {[]string{"Sec-Fetch-Site", "same-origin", "Sec-Fetch-Dest", "empty"}, http.StatusOK},
		"a document":         {[]string{"Sec-Fetch-Site", "same-origin", "Sec-Fetch-Dest", "document"}, http.StatusForbidden},
		"a script's source":  {[]string{"Sec-Fetch-Site", "same-origin", "Sec-Fetch-Dest", "script"}, http.StatusForbidden},
		"another port":       {[]string{"Sec-Fetch-Site", "same-site", "Sec-Fetch-Dest", "empty"}, http.StatusForbidden},
		"another origin":     {[]string{"Origin", "http://elsewhere.test"}, http.StatusForbidden},
	} {
		s, h := open(false)
		w := get(h, console.Root+"data"+path, append(c.headers, "Cookie", "ursula-console="+token)...)
		if w.Code != c.want {
			t.Errorf("%s: %d, want %d", name, w.Code, c.want)
		}
		if c.want == http.StatusOK && w.Header().Get("Vary") != "Cookie" {
			t.Errorf("%s: browsers may keep the answer for the next person: %v", name, w.Header())
		}
		if reached := len(s.asked) == 1 && s.asked[0] == "GET "+path; reached != (c.want == http.StatusOK) {
			t.Errorf("%s: the streams were asked for %q", name, s.asked)
		}
	}
}

// A name that is no bucket's must not lead to another resource: the console keeps whole answers in
// memory.
func TestBucketsAreNoPaths(t *testing.T) {
	for _, bucket := range []string{"v1/stream/large?", "v1/stream/a", "%zz", "a\n"} {
		s, h := open(false)
		query := url.Values{"bucket": {bucket}, "name": {"a"}}.Encode()
		for _, page := range []string{"?", "stream?"} {
			if w := get(h, console.Root+page+query, "Cookie", "ursula-console="+token); w.Code != http.StatusNotFound || len(s.asked) > 0 {
				t.Errorf("%s%s: %d after %q", page, query, w.Code, s.asked)
			}
		}
	}
}

// A link to the console chooses the name in a command that people copy to their shell.
func TestNamesAreNoCommands(t *testing.T) {
	c := console.New(console.Options{Streams: http.NotFoundHandler(), URL: func(*http.Request) string { return "http://streams.test" }})
	const want = `curl -X PUT &#39;http://streams.test/v1/stream/a&amp;reboot%27&#39; `
	if w := get(c, console.Root+"stream?name=a%26reboot%27"); !strings.Contains(w.Body.String(), want) {
		t.Errorf("%d %s", w.Code, w.Body)
	}
}

func TestStrangersDoNotSeeTheServers(t *testing.T) {
	for _, c := range []struct {
		public, signedIn, want bool
	}{{false, false, true}, {true, false, false}, {true, true, true}} {
		_, h := open(c.public)
		headers := []string{}
		if c.signedIn {
			headers = []string{"Cookie", "ursula-console=" + token}
		}
		if w := get(h, console.Root+"servers", headers...); strings.Contains(w.Body.String(), "node-7") != c.want {
			t.Errorf("%+v: %d %s", c, w.Code, w.Body)
		}
	}
}

func TestBucketsShowTheirUsageAndSubscriptions(t *testing.T) {
	const subscriptions = "/v1/buckets/team/stream/__ds/subscriptions"
	since := time.Now().Add(-3 * time.Hour).Format(time.RFC3339)
	documents := map[string]string{
		"/v1/stream/__ds/streams": `{}`, "/team/streams": `{}`, "/v1/buckets": `{"buckets":[{"bucket_id":"team"},{"bucket_id":"late"}]}`,
		"/team":                `{"streams":1234,"bytes":5,"max_bytes":10}`,
		subscriptions:          `{"subscriptions":[{"id":"a?b","status":"active"},{"id":"hook","status":"failed","failure":{"message":"it is down"}}],"has_more":true,"next_cursor":"hook"}`,
		subscriptions + "/a?b": `{"holder":"<script>","skipped_bytes":7,"backlog":{"streams":2,"bytes":30,"since":"` + since + `"}}`,
	}
	c := console.New(console.Options{URL: func(*http.Request) string { return "" }, Streams: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.WriteString(w, documents[r.URL.Path])
	})})
	want := func(page string, texts ...string) {
		t.Helper()
		for _, text := range texts {
			if body := get(c, console.Root+page).Body.String(); !strings.Contains(body, text) {
				t.Errorf("%q lacks %q: %s", page, text, body)
			}
		}
	}
	want("", "No streams outside buckets")
	want("buckets", ">1,234<", ">5 B of 10 B<", ">unknown<")
	want("?bucket=team", "&lt;script&gt;", "30 B in 2 streams", ">3 h<", "7 B skipped", "failed: it is down", ">unknown<", "subscriptions_after=hook")
	documents["/v1/buckets"] = `{}`
	want("", "No streams yet")
}

func TestCommandsInPagesAreQuoted(t *testing.T) {
	const base = `&#39;http://[::1]/it&#39;\&#39;&#39;s`
	h := console.New(console.Options{
		Streams: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if strings.HasSuffix(r.URL.Path, "/missing") {
				w.WriteHeader(http.StatusNotFound)
			}
			_, _ = io.WriteString(w, "{}")
		}),
		Access: credentials{},
		URL:    func(*http.Request) string { return "http://[::1]/it's" },
	})
	for path, want := range map[string]string{
		"":                    "curl -X PUT " + base + "/v1/stream/hello&#39; -H",
		"buckets":             "curl -X PUT " + base + "/docs&#39;<",
		"stream?name=missing": "curl -X PUT " + base + "/v1/stream/missing&#39; -H",
		"stream?name=$a":      "curl -N " + base + "/v1/stream/$a?offset=-1&amp;live=sse&#39;<",
	} {
		if page := get(h, console.Root+path).Body.String(); !strings.Contains(page, want) {
			t.Errorf("%q lacks %s: %s", path, want, page)
		}
	}
}
