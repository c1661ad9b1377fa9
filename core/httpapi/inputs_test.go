package httpapi

import (
	"cmp"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"ursula/core/httpapi/httpapitest"
	"ursula/docs"
	"ursula/integration/lib/testtier"
)

// sample is a request for a route that succeeds on a new site, or at least passes all checks of its
// input.
type sample struct{ method, url, body, contentType string }

func routeSamples() map[routes]sample {
	const json = "application/json"
	return map[routes]sample{
		readStream:      {"GET", Root + "s", "", ""},
		headStream:      {"HEAD", Root + "s", "", ""},
		createStream:    {"PUT", Root + "new", "", json},
		appendStream:    {"POST", Root + "s", "4", json},
		deleteStream:    {"DELETE", Root + "s", "", ""},
		postBatch:       {"POST", Root + "__ds/append-batch/s", "\x00\x00\x00\x014", json},
		postTransaction: {"POST", "/work/k/$transaction", `{"operations":[{"stream":"s","content_type":"application/json","payload_base64":"MQ=="}]}`, json},
		getAttributes:   {"GET", Root + "__ds/attrs/s", "", ""},
		putAttributes:   {"PUT", Root + "__ds/attrs/s", `{"title":"t"}`, json},
		getSnapshot:     {"GET", Root + "__ds/snapshot/s", "", ""},
		putSnapshot:     {"PUT", Root + "__ds/snapshot/s?record=2", "state", ""},
		deleteSnapshot:  {"DELETE", Root + "__ds/snapshot/s?record=1", "", ""},
		putRetention:    {"PUT", Root + "__ds/retention/s?record=1", "", ""},
		getBootstrap:    {"GET", Root + "__ds/bootstrap/s", "", ""},
		getBucket:       {"GET", "/work", "", ""},
		changeBucket:    {"PATCH", "/work", `{"max_streams":9}`, json},
		deleteBucket:    {"DELETE", "/work", "", ""},
		getList:         {"GET", "/v1/buckets", "", ""},
		getStreams:      {"GET", "/work/streams", "", ""},
		followList:      {"POST", "/work/streams?live=sse", `{"streams":[{"stream_id":"k/s"}]}`, json},
		followPrefix:    {"GET", "/work/streams?live=sse", "", ""},
		getControl:      {"GET", Root + "__ds/subscriptions/a", "", ""},
		changeControl:   {"DELETE", Root + "__ds/subscriptions/a", "", ""},
	}
}

// send sends the request to a new site, with a parameter that replaces the one of the same name,
// and headers.
func (s sample) send(t *testing.T, parameter string, header http.Header) *httptest.ResponseRecorder {
	st := httpapitest.New()
	st.Now = func() time.Time { return time.Unix(1e9, 0) }
	h := newHandler(st, func(o *Options) { o.LongPoll, o.Rotate, o.Now = time.Millisecond, time.Millisecond, st.Now })
	do := func(s sample, header http.Header) *httptest.ResponseRecorder {
		r, w := httptest.NewRequest(s.method, s.url, strings.NewReader(s.body)), httptest.NewRecorder()
		if header != nil {
			r.Header = header
		}
		if s.contentType != "" {
			r.Header.Add("Content-Type", s.contentType)
		}
		h.ServeHTTP(w, r)
		return w
	}
	for _, setUp := range []sample{
		{"PUT", Root + "s", "[1,2,3]", "application/json"}, {"PUT", Root + "__ds/snapshot/s?record=1", "old", ""},
		{"PUT", "/work", "", ""}, {"PUT", "/work/k/s", "", "application/json"}, {"PUT", "/work/k/t", "", ""},
	} {
		if w := do(setUp, nil); w.Code/100 != 2 {
			t.Fatalf("%v: %d %s", setUp, w.Code, w.Body)
		}
	}
	if parameter != "" {
		path, query, _ := strings.Cut(s.url, "?")
		if key, _, _ := strings.Cut(parameter, "="); query != "" && !strings.HasPrefix(query, key+"=") {
			parameter = query + "&" + parameter
		}
		s.url = path + "?" + parameter
	}
	return do(s, header)
}

// outcome is what a client can tell from a response.
func outcome(w *httptest.ResponseRecorder) string {
	var b strings.Builder
	head := w.Header().Clone()
	head.Del(hIgnored)
	head.Del(hIgnoredQuery)
	head.Del("Location") // a redirect keeps the query
	_ = head.Write(&b)
	return regexp.MustCompile(`[0-9a-zA-Z]{26,}`).ReplaceAllString(http.StatusText(w.Code)+b.String()+w.Body.String(), "boundary")
}

// TestEachInputOnEachRoute sends every known input to every route, with a value that must change
// the response wherever it has a meaning.
func TestEachInputOnEachRoute(t *testing.T) {
	testtier.Large(t)
	values := map[string]string{
		hStreamClosed: "true", hStreamSeq: strings.Repeat("x", maxStreamSeq+1), hIfMatch: `"other"`, hIfNoneMatch: "*",
		"after": "k/s", "purge": "true",
	}
	samples := routeSamples()
	for on := routes(1); on&allRoutes != 0; on <<= 1 {
		s, found := samples[on]
		if !found {
			t.Fatalf("route %b has no sample", on)
		}
		plain := s.send(t, "", nil)
		if unknown := s.send(t, "x=%&x=1;y", http.Header{"Stream-Other": {"1", "2"}, hStreamClosed: {"no"}}); plain.Code == 400 || outcome(unknown) != outcome(plain) {
			t.Errorf("%v: %d, and with unknown input %d %s", s, plain.Code, unknown.Code, unknown.Body)
		}
		for i, in := range slices.Concat(knownHeaders[:], knownParameters[:]) {
			s, plain, value := s, plain, cmp.Or(values[in.name], "bad")
			if on == createStream && in.name == hIfNoneMatch {
				s.url = Root + "s"
				plain = s.send(t, "", nil)
			}
			if on == getList && in.name == "after" {
				value = "work"
			}
			if on == getStreams && in.name == "live" {
				s.url = "/v1/buckets" // on a bucket's streams it selects another route
			}
			var w *httptest.ResponseRecorder
			report := hIgnored
			if i < len(knownHeaders) {
				w = s.send(t, "", http.Header{in.name: {value}})
			} else {
				w, report = s.send(t, in.name+"="+value, nil), hIgnoredQuery
			}
			refused := w.Code == 400 && strings.Contains(w.Body.String(), in.name+" is not supported")
			same := outcome(w) == outcome(plain)
			var ok bool
			switch {
			case in.ignored&on != 0:
				ok = same && (w.Header().Get(report) == in.name) == (s.method != "GET" && s.method != "HEAD")
			case in.honoured&on != 0:
				ok = !refused && (!same || in.name == "cursor") // only long-polls show their cursor
			default:
				ok = refused
			}
			if !ok {
				t.Errorf("%s on %s %s: %d %s", in.name, s.method, s.url, w.Code, w.Body)
			}
		}
	}
}

// The TypeScript and Python clients send the params of a stream handle with every request.
func TestWritesIgnoreTheReadLimitsOfAHandle(t *testing.T) {
	for on, status := range map[routes]int{createStream: 201, appendStream: 204, deleteStream: 204} {
		w := routeSamples()[on].send(t, "timeout_ms=5&max_bytes=1", nil)
		if got := w.Header().Get(hIgnoredQuery); w.Code != status || got != "max_bytes, timeout_ms" {
			t.Errorf("%v: %d %s, ignoring %q", routeSamples()[on], w.Code, w.Body, got)
		}
	}
}

func TestEachSubresourceHasRoutes(t *testing.T) {
	for part := range New(Options{}).parts {
		if resourceOf(nil, target{part: part}) == (resource{}) {
			t.Errorf("the input of %s is not checked", part)
		}
	}
}

// A new header or parameter must get a row in the table, unless it belongs to HTTP or to access
// control.
func TestDescribedInputsAreInTheTable(t *testing.T) {
	elsewhere := []string{"Accept", "Accept-Encoding", "Content-Encoding", "Content-Type", hLastEventID, "token"}
	described := regexp.MustCompile(`name: ([\w-]+),?\s+in: (header|query)`).FindAllStringSubmatch(docs.OpenAPI, -1)
	if len(described) < len(knownParameters) {
		t.Fatalf("found only %d inputs in the description", len(described))
	}
	for _, m := range described {
		name, table := m[1], knownParameters[:]
		if m[2] == "header" {
			name, table = http.CanonicalHeaderKey(name), knownHeaders[:]
		}
		if lookUp(table, name) < 0 && !slices.Contains(elsewhere, name) {
			t.Errorf("%s is not in the table", name)
		}
	}
}

func TestAmbiguousQueries(t *testing.T) {
	for url, status := range map[string]int{
		"/work/streams?prefix=k;": 400, "/work/streams?prefix=50%": 400, "/work/streams?after=z;": 400, "/work/streams?x=1;limit=1": 400,
		"/work/streams?prefix=k&pr%65fix=z": 400, "/v1/buckets?prefix=%zz": 400, Root + "__ds/subscriptions?prefix=a;": 400,
		"/work/streams?prefix=k" + strings.Repeat("&", maxParameters): 400, "/work/streams?prefix=k%3B": 200,
		"/work/streams?limit=5&limit=5": 200, Root + "s?offset=-1&offset=-1": 400,
		Root + "s?x=1;offset=now": 400, Root + "s?record=0&max_records=1&max_records=2": 400,
		Root + "s?cursor=%&cursor=1": 200, Root + "s?cursor=1;offset=now": 400,
		Root + "__ds/attrs/s?offset=-1": 200, Root + "__ds/attrs/s?offset=": 200, Root + "__ds/attrs/s?offset=now": 400,
		Root + "__ds/snapshot/s?record=":                          400,
		Root + "__ds/snapshot/s?offset=" + offset(3) + "&offset=": 200,
		Root + "__ds/snapshot/s?record=1":                         200, Root + "__ds/snapshot/s?record=2": 404,
		Root + "__ds/snapshot/s?record=1&offset=" + offset(3): 400, "/work/k/s/snapshot?offset=" + offset(0): 400,
	} {
		if w := (sample{method: "GET", url: url}).send(t, "", nil); w.Code != status {
			t.Errorf("%.80s: %d %s, want %d", url, w.Code, w.Body, status)
		}
	}
	for parameter, status := range map[string]int{"purge=yes": 400, "purge": 400, "purge=false": 409, "purge=False": 409, "purge=0": 409, "purge=True": 400} {
		if w := routeSamples()[deleteBucket].send(t, parameter, nil); w.Code != status {
			t.Errorf("%s: %d, want %d", parameter, w.Code, status)
		}
	}
}

func TestAmbiguousHeaders(t *testing.T) {
	for _, c := range []struct {
		on     routes
		header http.Header
		status int
	}{
		{appendStream, http.Header{hRecordMatch: {"3", "4"}}, 400},
		{appendStream, http.Header{hRecordMatch: {"3", "3"}}, 204},
		{appendStream, http.Header{hStreamClosed: {"false", "true"}}, 400},
		{appendStream, http.Header{hIfMatch: {`"a"`, `"4096:0:9"`}}, 204},
		{appendStream, http.Header{"Content-Type": {"application/json; charset=utf-8"}}, 204},
		{createStream, http.Header{hRecordMatch: {"0"}}, 201},
		{createStream, http.Header{hRecordMatch: {"1"}}, 400},
		{createStream, http.Header{"Content-Type": {"text/plain"}}, 400},
		{putSnapshot, http.Header{hSnapshotMatch: {""}}, 400},
	} {
		if w := routeSamples()[c.on].send(t, "", c.header); w.Code != c.status {
			t.Errorf("%v: %d %s, want %d", c.header, w.Code, w.Body, c.status)
		}
	}
}

func TestWritesForOtherServersAreRefused(t *testing.T) {
	s := serve(t, nil)
	s.create("doc", plainText, "edit")
	for _, path := range []string{"doc?", "doc?awareness=cursors&"} {
		s.expect(s.do("POST", path+"ephemeral=presence", "x", "Content-Type", plainText), 400)
		for _, name := range []string{"Write-Fence", "Producer-Digest", "Stream-Snapshot-Parts", "Stream-Snapshot-Packs"} {
			s.expect(s.do("POST", path, "x", "Content-Type", plainText, name, "1"), 400)
		}
	}
	if r := s.do("GET", "doc?ephemeral=presence", "", "Write-Fence", "true"); r.body != "edit" {
		t.Errorf("the stream has %q", r.body)
	}
}
