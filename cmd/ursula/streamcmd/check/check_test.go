package check

import (
	"compress/gzip"
	"context"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"path"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/base/backoff"
	"ursula/core/base/socket/sockettest"
	"ursula/core/client/clienttest"
	"ursula/integration/lib/testtier"
)

type front func(w http.ResponseWriter, r *http.Request, server http.Handler)

func healthy(w http.ResponseWriter, r *http.Request, server http.Handler) { server.ServeHTTP(w, r) }

// only applies a front to the requests whose method and URL contain a text.
func only(text string, f front) front {
	return func(w http.ResponseWriter, r *http.Request, server http.Handler) {
		if strings.Contains(r.Method+" "+r.URL.String(), text) {
			f(w, r, server)
			return
		}
		server.ServeHTTP(w, r)
	}
}

func request(edit func(*http.Request)) front {
	return func(w http.ResponseWriter, r *http.Request, server http.Handler) {
		r = r.Clone(r.Context())
		edit(r)
		server.ServeHTTP(w, r)
	}
}

func replay(w http.ResponseWriter, kept *httptest.ResponseRecorder) {
	maps.Copy(w.Header(), kept.Header())
	w.WriteHeader(kept.Code)
	_, _ = w.Write(kept.Body.Bytes())
}

// buffering holds each response until it ends, and drops the given headers.
func buffering(drop ...string) front {
	return func(w http.ResponseWriter, r *http.Request, server http.Handler) {
		kept := httptest.NewRecorder()
		server.ServeHTTP(kept, r)
		for _, name := range drop {
			kept.Header().Del(name)
		}
		replay(w, kept)
	}
}

func caching() front {
	var cache sync.Map
	return only("GET", func(w http.ResponseWriter, r *http.Request, server http.Handler) {
		kept, hit := cache.Load(r.URL.String())
		if !hit {
			response := httptest.NewRecorder()
			server.ServeHTTP(response, r)
			kept, _ = cache.LoadOrStore(r.URL.String(), response)
		}
		replay(w, kept.(*httptest.ResponseRecorder))
	})
}

type zipWriter struct {
	http.ResponseWriter
	zip     *gzip.Writer
	flushes bool
}

func (z zipWriter) Write(p []byte) (int, error) {
	z.Header().Del("Content-Length")
	return z.zip.Write(p)
}

func (z zipWriter) Flush() {
	if z.flushes {
		_ = z.zip.Flush()
	}
	z.ResponseWriter.(http.Flusher).Flush()
}

func compressing(declared string, flushes bool) front {
	return only("GET", func(w http.ResponseWriter, r *http.Request, server http.Handler) {
		if r.Header.Get("Accept-Encoding") == "gzip" {
			w.Header().Set("Content-Encoding", declared)
			zip := gzip.NewWriter(w)
			defer zip.Close()
			w = zipWriter{w, zip, flushes}
		}
		server.ServeHTTP(w, r)
	})
}

func mislabelling(w http.ResponseWriter, r *http.Request, server http.Handler) {
	w.Header().Set("Content-Encoding", r.Header.Get("Accept-Encoding"))
	server.ServeHTTP(w, r)
}

func addingMaxAge(w http.ResponseWriter, r *http.Request, server http.Handler) {
	w.Header().Set("Cache-Control", "max-age=60, no-transform")
	buffering("Cache-Control")(w, r, server)
}

// impatient ends requests after 20 s, so that a second attempt would succeed.
func impatient(end func(http.ResponseWriter)) front {
	return func(w http.ResponseWriter, r *http.Request, server http.Handler) {
		ctx, cancel := context.WithTimeout(r.Context(), 20*time.Second)
		defer cancel()
		server.ServeHTTP(w, r.WithContext(ctx))
		if ctx.Err() != nil {
			end(w)
		}
	}
}

// refusing quotes the request's secrets, with control characters.
func refusing(status int) front {
	return func(w http.ResponseWriter, r *http.Request, _ http.Handler) {
		w.Header().Set("Location", "/elsewhere")
		http.Error(w, "\x1b[2J\r"+r.Header.Get("Authorization")+r.URL.RawQuery, status)
	}
}

func failingOnce() front {
	var once sync.Once
	return func(w http.ResponseWriter, r *http.Request, server http.Handler) {
		f := front(healthy)
		once.Do(func() { f = refusing(503) })
		f(w, r, server)
	}
}

func slow(d time.Duration) front {
	return request(func(r *http.Request) { _ = backoff.Sleep(r.Context(), d) })
}

func decodeText(r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	r.Body = io.NopCloser(strings.NewReader(strings.ToValidUTF8(string(body), "\uFFFD")))
}

// replacing sends its own page in place of the responses with a status.
func replacing(status, with int) front {
	return func(w http.ResponseWriter, r *http.Request, server http.Handler) {
		kept := httptest.NewRecorder()
		server.ServeHTTP(kept, r)
		if kept.Code == status {
			http.Error(w, "a page", with)
			return
		}
		replay(w, kept)
	}
}

// limiting has the body limits of a front and of its server.
func limiting(ofFront, ofServer int64) front {
	return func(w http.ResponseWriter, r *http.Request, server http.Handler) {
		switch {
		case r.ContentLength > ofFront:
			w.WriteHeader(413)
		case r.ContentLength > ofServer:
			problem(w, 413, "body-too-large")
		default:
			server.ServeHTTP(w, r)
		}
	}
}

func problem(w http.ResponseWriter, status int, code string) {
	w.Header().Set("Content-Type", "application/problem+json")
	w.WriteHeader(status)
	_, _ = io.WriteString(w, `{"type":"urn:ursula:problem:`+code+`"}`)
}

// extended adds to a server what the check needs of Ursula.
func extended(server http.Handler) http.Handler {
	var snapshot []byte
	snapshotAt := "-1"
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Stream-Identity", "i")
		head := httptest.NewRecorder()
		server.ServeHTTP(head, httptest.NewRequest(http.MethodHead, r.URL.Path, nil))
		switch etag, match := head.Header().Get("Stream-Next-Offset"), r.Header.Get("If-Match"); {
		case strings.Contains(r.URL.Path, "__ds/snapshot/"):
			snapshot, _ = io.ReadAll(r.Body)
			snapshotAt = r.URL.Query().Get("offset")
			w.Header().Set("Stream-Snapshot-Digest", "d")
			w.WriteHeader(204)
		case strings.Contains(r.URL.Path, "__ds/bootstrap/"):
			w.Header().Set("Stream-Snapshot-Offset", snapshotAt)
			w.Header().Set("Stream-Snapshot-Digest", "d")
			w.Header().Set("Stream-Next-Offset", "0")
			w.Header().Set("Content-Type", "multipart/mixed; boundary=b")
			_, _ = io.WriteString(w, "--b\r\n\r\n"+string(snapshot)+"\r\n--b--\r\n")
		case head.Code == 404 && r.Method != http.MethodPut:
			problem(w, 404, "stream-not-found")
		case match != "" && match != etag, r.Header.Get("Stream-Record-Match") != "":
			problem(w, 412, "precondition-failed")
		case r.Method == http.MethodHead:
			w.Header().Set("ETag", etag)
			buffering("Stream-Up-To-Date")(w, r, server)
		case r.Method == http.MethodGet && !r.URL.Query().Has("live"):
			buffering("Stream-TTL", "Content-Length")(w, r, server)
		default:
			server.ServeHTTP(w, r)
		}
	})
}

// through runs a check in virtual time, and verifies what holds for every front.
func through(t *testing.T, f front, interruptAfter time.Duration) (output string, err error) {
	synctest.Test(t, func(t *testing.T) {
		pipes, streams := sockettest.Listen(), extended(clienttest.Handler())
		server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			body, _ := io.ReadAll(r.Body)
			r.Body = io.NopCloser(strings.NewReader(string(body)))
			f(w, r, streams)
		})}
		go server.Serve(pipes)
		defer server.Close()
		ctx, cancel := context.WithCancel(t.Context())
		defer time.AfterFunc(interruptAfter, cancel).Stop()
		dial := func(ctx context.Context, _, address string) (net.Conn, error) { return pipes.Dial(ctx, address) }
		u, _ := url.Parse("http://me:SECRET1@front.test?key=SECRET2&token=SECRET3")
		var out strings.Builder
		began := time.Now()
		err = Run(ctx, u, Options{Transport: &http.Transport{DialContext: dial}, Timeout: DefaultTimeout, Idle: DefaultIdle}, &out)
		output = strings.Join(strings.Fields(out.String()), " ")
		if time.Since(began) >= time.Minute || strings.Contains(output, "SECRET") || strings.ContainsAny(out.String(), "\x1b\r") {
			t.Errorf("after %v: %q", time.Since(began), &out)
		}
		left := httptest.NewRecorder()
		streams.ServeHTTP(left, httptest.NewRequest(http.MethodHead, strings.Fields(output)[5], nil))
		if left.Code != http.StatusNotFound && !strings.Contains(output, "The scratch stream") {
			t.Errorf("the stream is left behind without a notice: %s", output)
		}
	})
	return output, err
}

func TestHealthyFronts(t *testing.T) {
	for name, f := range map[string]front{"direct": healthy, "gzip": compressing("gzip", true), "low --max-body": limiting(1<<20, 64<<10), "distant": slow(400 * time.Millisecond)} {
		output, err := through(t, f, time.Hour)
		if err != nil || strings.Count(output, " ok ") != 25 {
			t.Errorf("%s: %v: %s", name, err, output)
		}
	}
}

func TestWarningsDoNotFail(t *testing.T) {
	for name, f := range map[string]front{
		"documents":               only("__ds", refusing(403)),
		"documents: no snapshots": only("__ds/snapshot", refusing(403)),
		"documents: no identity":  only("PUT", buffering("Stream-Identity")),
		"invalid path":            only("//", refusing(308)),
		"large body": func(w http.ResponseWriter, r *http.Request, server http.Handler) {
			// An abandoned upload must not reach the later binary stream: unlike a server,
			// clienttest ignores its Content-Type.
			if backoff.Sleep(r.Context(), time.Duration(r.ContentLength)*time.Second/50_000) == nil {
				server.ServeHTTP(w, r)
			}
		},
	} {
		output, err := through(t, f, time.Hour)
		step, _, _ := strings.Cut(name, ":")
		if err != nil || !strings.Contains(output, "warn "+step) || strings.Count(output, " ok ") != 24 {
			t.Errorf("%s: %v: %s", name, err, output)
		}
	}
}

func TestDiagnoses(t *testing.T) {
	testtier.Slow(t)
	without := func(name string) front { return request(func(r *http.Request) { r.Header.Del(name) }) }
	for name, c := range map[string]struct {
		front front
		step  string // the first that fails
		cause cause
	}{
		"buffer":          {buffering(), "SSE plain", buffered},
		"gzip buffer":     {compressing("gzip", false), "SSE browser", buffered},
		"cache":           {caching(), "catch-up read", cachedTail},
		"max-age":         {addingMaxAge, "catch-up read", cacheableTail},
		"old bootstrap":   {only("__ds", caching()), "documents", cachedTail},
		"snapshot offset": {only("__ds", buffering("Stream-Snapshot-Offset")), "documents", droppedHeaders},
		"snapshot digest": {only("__ds", buffering("Stream-Snapshot-Digest")), "documents", droppedHeaders},
		"empty snapshot":  {only("__ds", request(func(r *http.Request) { r.Body = http.NoBody })), "documents", lostBody},
		"no producer":     {without("Producer-Id"), "append retry", droppedHeaders},
		"no TTL":          {without("Stream-TTL"), "expiry", droppedHeaders},
		"no closure":      {without("Stream-Closed"), "close", droppedHeaders},
		"no offset":       {buffering("Stream-Next-Offset"), "create", droppedHeaders},
		"no up-to-date":   {buffering("Stream-Up-To-Date"), "catch-up read", droppedHeaders},
		"no cursor":       {buffering("Stream-Cursor"), "long-poll", droppedHeaders},
		"no query":        {request(func(r *http.Request) { r.URL.RawQuery = "offset=-1" }), "catch-up read", droppedQuery},
		"redirect":        {only("POST", refusing(301)), "append", redirected},
		"hidden redirect": {only("POST", request(func(r *http.Request) { r.Method = http.MethodGet })), "append", lostBody},
		"undeclared gzip": {compressing("", true), "catch-up read browser", wrongEncoding},
		"other coding":    {compressing("br", true), "catch-up read browser", wrongEncoding},
		"decoded gzip":    {mislabelling, "catch-up read browser", wrongEncoding},
		"idle end":        {only("=sse", impatient(func(http.ResponseWriter) {})), "idle SSE", idleTimeout},
		"idle reset":      {impatient(func(http.ResponseWriter) { panic(http.ErrAbortHandler) }), "idle long-poll", idleTimeout},
		"idle 504":        {only("=long-poll", impatient(func(w http.ResponseWriter) { w.WriteHeader(504) })), "idle long-poll", idleTimeout},
		"no If-Match":     {without("If-Match"), "If-Match", droppedHeaders},
		"no ETag":         {only("HEAD", buffering("ETag")), "If-Match", droppedHeaders},
		"no extensions":   {without("Stream-Record-Match"), "record match", droppedHeaders},
		"text":            {request(decodeText), "binary data", decodedText},
		"404 as 200":      {only("offset=-1", replacing(404, 200)), "deleted stream", errorPage},
		"page for 412":    {only("POST", replacing(412, 412)), "If-Match", errorPage},
		"cached 404":      {only("offset=-1", caching()), "binary data", cachedTail},
		"clean path":      {request(func(r *http.Request) { r.URL.Path = path.Clean(r.URL.Path) }), "invalid path", rewrittenPath},
		"body limit":      {limiting(1<<20, 32<<20), "large body", bodyLimit},
		"HEAD as GET":     {only("HEAD", request(func(r *http.Request) { r.Method = http.MethodGet })), "expiry", convertedHead},
		"credential":      {refusing(401), "create", unauthorized},
		"rate limit":      {refusing(429), "create", otherRefusal},
		"no DELETE":       {only("DELETE", refusing(405)), "deleted stream", wrongRoute},
		"one failure":     {only("GET", failingOnce()), "catch-up read", unreachable},
		"hung":            {slow(time.Hour), "create", unreachable},
		"hung reads":      {only("GET", slow(time.Hour)), "catch-up read", unreachable},
	} {
		t.Run(name, func(t *testing.T) {
			output, err := through(t, c.front, time.Hour)
			_, failure, _ := strings.Cut(output, "FAIL ")
			_, named, _ := strings.Cut(failure, "Likely cause: ")
			if err == nil || !strings.HasPrefix(failure, c.step) || !strings.HasPrefix(named, string(c.cause)) {
				t.Errorf("%v: %s", err, output)
			}
		})
	}
}

func TestReusable(t *testing.T) {
	for lines, want := range map[string]bool{
		"": false, "max-age=0, s-maxage=1": false, "max-age=60\nno-store": false, "no-cache, max-age=60": false,
		"private\nMax-Age=60": true, `no-cache="Set-Cookie", max-age="5"`: true,
	} {
		if got := reusable(http.Header{"Cache-Control": strings.Split(lines, "\n")}); got != want {
			t.Errorf("%q: got %v", lines, got)
		}
	}
}

func TestUnfinishedCheckFailsAndDeletes(t *testing.T) {
	for want, after := range map[string]time.Duration{"interrupted": 10 * time.Second, "too slow": time.Hour} {
		output, err := through(t, slow(1400*time.Millisecond), after)
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(output, "ok idle") || !strings.Contains(output, "ok delete") {
			t.Errorf("%s: %v: %s", want, err, output)
		}
	}
}
