package streamcopy

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
	"unicode/utf8"

	"ursula/integration/lib/testtier"
)

// The tests of the server and of the commands also run this package under the race detector.
const _ = testtier.RaceSkipsAll

func newSites(t *testing.T) (from, to *site) {
	return newSite(t, "source", 0), newSite(t, "destination", 0)
}

// finish makes the last pass, and checks its result and what the run has said.
func (r *run) finish(t *testing.T, succeeds bool, says ...string) {
	t.Helper()
	if err := r.cutOver(t.Context()); (err == nil) != succeeds {
		t.Errorf("the run ends with %v:\n%s", err, &r.messages)
	}
	for _, text := range says {
		if !strings.Contains(r.messages.String(), text) {
			t.Errorf("%q is not in:\n%s", text, &r.messages)
		}
	}
}

func expect[T comparable](t *testing.T, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("%s: %.200v, want %.200v", what, fmt.Sprint(got), fmt.Sprint(want))
	}
}

func TestCostFollowsTheChanges(t *testing.T) {
	for _, source := range []release{current, release03, other} {
		for _, contentType := range []string{asText, asBytes} {
			from, to := newSites(t)
			from.release = source
			from.create("s/log", contentType, strings.Repeat("x", 1<<20))
			r := newRun(from, to, false, "log")
			r.passes(t.Context(), 1)
			from.cost()
			to.cost()
			for range 2 * checkEvery {
				from.append("s/log", "one")
				from.append("s/log", "two")
				to.around = func(*http.Request, func() *http.Response) (*http.Response, error) { return nil, errors.New("down") }
				r.passes(t.Context(), 1)
				to.around = nil
				r.passes(t.Context(), 2)
			}
			for _, s := range []*site{from, to} {
				if _, sent := s.cost(); sent > 20_000 {
					t.Errorf("release %d, %s: the %s has sent %d bytes", source, contentType, s.host, sent)
				}
			}
			expect(t, "data", to.retained("s/log"), from.retained("s/log"))
			if source == current {
				expect(t, "bootstrap", to.bootstrap("s/log"), from.bootstrap("s/log"))
			}
			r.finish(t, true, "up to date again")
		}
	}
}

func TestAPassPollsALimitedNumberOfIdleStreams(t *testing.T) {
	from, to := newSites(t)
	var names []string
	for i := range 3 * idlePolls {
		names = append(names, fmt.Sprint(i))
		from.create("s/"+names[i], asText, "")
	}
	r := newRun(from, to, false, names...)
	r.passes(t.Context(), 1)
	from.cost()
	r.passes(t.Context(), 1)
	requests, _ := from.cost()
	expect(t, "requests", requests, idlePolls)
	from.append("s/7", "new")
	r.passes(t.Context(), 3)
	expect(t, "data", to.retained("s/7"), "new")
}

// lines passes on what a job says.
type lines struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (l *lines) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

func (l *lines) has(text string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Contains(l.text.String(), text)
}

// await polls until a condition holds. The test's timeout ends it otherwise.
func await(condition func() bool) {
	for !condition() {
		time.Sleep(time.Millisecond)
	}
}

func TestAPrefixIsWatchedThroughOutages(t *testing.T) {
	from, to := newSites(t)
	var down atomic.Bool
	var listings atomic.Int64
	var connections sync.Map // the server forgets those that the handler takes over for SSE
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if down.Load() {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		if r.URL.Query().Get("prefix") == "s/" && !r.URL.Query().Has("live") {
			listings.Add(1)
		}
		from.handler.ServeHTTP(w, r)
	}))
	server.Config.ConnState = func(c net.Conn, _ http.ConnState) { connections.Store(c, true) }
	server.Start()
	defer server.Close()
	var messages lines
	job := &Job{From: from.location("s/"), To: to.location("s/"), Prefix: true, Delete: true, Follow: time.Millisecond, Out: io.Discard, Messages: &messages}
	job.From.URL.Host, job.From.Options.HTTP = server.Listener.Addr().String(), server.Client()
	from.create("s/a", asText, "1")
	from.create("s/b", asText, "1")
	ctx, interrupt := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() { ended <- job.Run(ctx) }()
	await(func() bool { return messages.has("caught up") })
	await(func() bool {
		job.schedule.mu.Lock()
		defer job.schedule.mu.Unlock()
		return job.schedule.watching && job.schedule.current
	})
	from.append("s/a", "2") // its pass begins after the last listing
	await(func() bool { return to.retained("s/a") == "12" })
	listed := listings.Load()
	from.create("s/c", asText, "1")
	from.do("DELETE", "s/b", "")
	await(func() bool { return to.retained("s/c") == "1" && !to.try("HEAD", "s/b", "").ok() })
	if more := listings.Load() - listed; more > 1 {
		t.Errorf("%d more listings", more)
	}

	down.Store(true)
	for c := range connections.Range {
		_ = c.(net.Conn).Close() // some are closed already
	}
	from.append("s/a", "3")
	await(func() bool { return messages.has("list the source") })
	down.Store(false)
	await(func() bool { return to.retained("s/a") == "123" })
	interrupt()
	if err := <-ended; err != nil || !messages.has("2 copied and verified, 0 failed") || !messages.has("  the source was deleted: /v1/stream/s/b\n") {
		t.Errorf("%v:\n%s", err, &messages.text)
	}
}

func TestFollowingEndsWhenNoStreamCanChange(t *testing.T) {
	from, to := newSites(t)
	from.create("s/closed", asText, "x", "Stream-Closed", "true")
	from.create("s/differs", asText, "x")
	to.create("s/differs", asText, "y")
	r := newRun(from, to, false, "closed", "differs", "missing")
	expect(t, "result", fmt.Sprint(r.Run(t.Context())), "2 of 3 streams were not copied")
}

func TestOnlyOwnCopiesOfSourcesThatAreGoneAreDeleted(t *testing.T) {
	from, to := newSites(t)
	for _, name := range []string{"s/own", "s/adopted", "s/extended"} {
		from.create(name, asText, "data")
	}
	from.create("s/empty", asText, "", "Stream-Closed", "true")
	to.create("s/adopted", asText, "")
	to.create("s/foreign", asText, "data")
	newRun(from, to, false).finish(t, true)
	to.append("s/extended", "written after the cut-over")
	remaining := func() (names string) {
		for _, name := range []string{"own", "empty", "adopted", "extended", "foreign"} {
			if to.try("HEAD", "s/"+name, "").ok() {
				names += name + " "
			}
		}
		return names
	}

	from.hide("s/own", true)
	newRun(from, to, true, "own").finish(t, false, "may also mean that access is denied")
	from.hide("s/own", false)
	for _, name := range []string{"s/own", "s/empty", "s/adopted", "s/extended"} {
		from.do("DELETE", name, "")
	}
	newRun(from, to, false).finish(t, false, "4 failed", "  the source was deleted: /v1/stream/s/own\n", "use --delete",
		"  has no source, and stays: /v1/stream/s/foreign\n")
	elsewhere := newSite(t, "elsewhere", 0)
	newRun(elsewhere, to, true).finish(t, false, "5 streams of the destination have no source")
	expect(t, "streams", remaining(), "own empty adopted extended foreign ")

	newRun(from, to, true).finish(t, false, "2 failed", "  the copy was deleted: /v1/stream/s/own\n")
	expect(t, "streams", remaining(), "adopted extended foreign ")
}

func TestAFollowerThatDeletesTheCopyOfANamedStreamSucceeds(t *testing.T) {
	from, to := newSites(t)
	from.create("s/a", asText, "data")
	newRun(from, to, false, "a").finish(t, true)
	from.do("DELETE", "s/a", "")
	r := newRun(from, to, true, "a")
	r.passes(t.Context(), 1)
	r.finish(t, true, "0 failed", "  the copy was deleted: /v1/stream/s/a\n")
}

func TestReplacedSources(t *testing.T) {
	for _, mayDelete := range []bool{false, true} {
		for _, restart := range []bool{false, true} {
			from, to := newSites(t)
			from.create("s/restored", asText, "kept,")
			from.create("s/intact", asText, "kept,")
			backup := from.backup()
			from.append("s/restored", "lost")
			from.create("s/recreated", asText, "old")
			r := newRun(from, to, mayDelete)
			r.passes(t.Context(), 1)
			if restart {
				r = newRun(from, to, mayDelete)
			}
			from.restore(backup)
			from.append("s/restored", "newer")
			from.append("s/intact", "newer")
			from.create("s/recreated", asText, "newer")
			r.passes(t.Context(), 1)
			from.append("s/restored", "!")
			from.compact("s/restored", "state") // the copy must not take this for a mere gap
			r.finish(t, mayDelete, "  the source was restored: /v1/stream/s/intact\n", "  the source was restored: /v1/stream/s/restored\n",
				"  the source was recreated: /v1/stream/s/recreated\n")
			want := map[bool]string{false: "|kept,|lost |old", true: "state |newer"}[mayDelete]
			expect(t, "copies", to.bootstrap("s/restored")+" "+to.bootstrap("s/recreated"), want)
			expect(t, "intact", to.retained("s/intact"), "kept,newer")
		}
	}
}

func TestTrimmedSources(t *testing.T) {
	from, to := newSites(t)
	from.create("s/before", asJSON, "[1,2]")
	from.compact("s/before", "state")
	from.create("s/behind", asJSON, "[1,2]")
	from.create("s/ahead", asJSON, "1")
	from.create("s/lost", asJSON, "1")
	newRun(from, to, false).finish(t, true, "  the source is trimmed: /v1/stream/s/before\n")
	from.append("s/ahead", "2")
	from.retain("s/lost", from.append("s/lost", "2"))
	for _, name := range []string{"s/behind", "s/ahead"} {
		from.compact(name, "state")
	}
	for _, name := range []string{"s/before", "s/behind", "s/ahead", "s/lost"} {
		from.append(name, "3")
	}
	for range 2 {
		newRun(from, to, false).finish(t, false, "3 copied and verified, 1 failed", "s/lost: the source has trimmed data before it was copied")
		for name, status := range map[string]int{"s/before": 410, "s/behind": 200, "s/ahead": 410} {
			expect(t, name, to.try("GET", name, "").status, status)
			expect(t, name, to.bootstrap(name), "state|3")
		}
		expect(t, "kept", to.retained("s/behind")+to.retained("s/lost"), "[1,2,3][1]")
	}
	newRun(from, to, true).finish(t, true)
	expect(t, "with --delete", to.retained("s/behind")+to.retained("s/lost"), "[3][3]")
}

func TestATrimmedHistoryIsNotCopiedWithoutItsSnapshot(t *testing.T) {
	from, to := newSites(t)
	from.release = release02
	from.create("s/a", asJSON, "1")
	from.compact("s/a", "state")
	from.append("s/a", "2")
	newRun(from, to, false).finish(t, false, "needs its snapshot")
	expect(t, "data", to.retained("s/a"), "[]")
}

func TestASourceOnAnotherServer(t *testing.T) {
	from, to := newSites(t)
	from.release = other
	from.create("s/retyped", asText, "")
	from.create("s/behind", asText, "1")
	from.create("s/ahead", asText, "1")
	r := newRun(from, to, false)
	r.passes(t.Context(), 1)
	from.do("DELETE", "s/retyped", "")
	from.create("s/retyped", asBytes, "")
	from.append("s/ahead", "2")
	for _, name := range []string{"s/behind", "s/ahead"} {
		from.compact(name, "state")
		from.append(name, "3")
	}
	r.finish(t, false, "1 copied and verified, 2 failed", "  the source was recreated: /v1/stream/s/retyped\n", "s/ahead: the source is trimmed, and")
	expect(t, "data", to.retained("s/behind")+" "+to.retained("s/ahead"), "13 1")
}

func TestCopiesOfRelease03AreContinued(t *testing.T) {
	from, to := newSites(t)
	begin := func(name, data string) string { // as that release does
		to.create(name, asText, "")
		return to.do("POST", name, data, "Content-Type", asText, "Producer-Id", producer, "Producer-Epoch", "0", "Producer-Seq", "0").next()
	}
	from.create("s/plain", asText, "one,", "Stream-Attrs", `{"title":"new"}`)
	begin("s/plain", "one,")
	to.do("PUT", "__ds/attrs/s/plain", `{"title":"old"}`, "Content-Type", asJSON)

	from.create("s/trimmed-later", asText, "zero,")
	from.compact("s/trimmed-later", "state")
	from.append("s/trimmed-later", "one,")
	begin("s/trimmed-later", "zero,")
	to.append("s/trimmed-later", "one,")

	from.create("s/trimmed", asText, "zero,")
	from.compact("s/trimmed", "state")
	from.append("s/trimmed", "one,")
	begin("s/trimmed", "one,")
	to.do("PUT", "__ds/snapshot/s/trimmed?offset="+to.do("HEAD", "s/trimmed", "").header.Get("Stream-Retained-Offset"), "state")

	for _, more := range []string{"two,", "three"} {
		for _, name := range []string{"s/plain", "s/trimmed-later", "s/trimmed"} {
			from.append(name, more)
		}
		newRun(from, to, false).finish(t, true)
	}
	expect(t, "plain", to.retained("s/plain")+to.do("GET", "__ds/attrs/s/plain", "").body, `one,two,three{"title":"new"}`)
	expect(t, "trimmed later", to.do("GET", "s/trimmed-later", "").body, "zero,one,two,three")
	expect(t, "trimmed", to.try("GET", "s/trimmed", "").status, http.StatusGone)
	expect(t, "trimmed", to.bootstrap("s/trimmed"), "state|one,|two,|three")
}

func TestADestinationKeepsWhatIsItsOwn(t *testing.T) {
	from, to := newSites(t)
	from.create("s/attributes", asText, "x", "Stream-Attrs", `{"title":"theirs"}`)
	to.create("s/attributes", asText, "", "Stream-Attrs", `{"title":"mine"}`)
	from.do("PUT", "__ds/snapshot/s/snapshot?offset="+from.create("s/snapshot", asText, "x"), "theirs")
	to.do("PUT", "__ds/snapshot/s/snapshot?offset="+to.create("s/snapshot", asText, "x"), "mine")
	for _, mayDelete := range []bool{false, true} {
		newRun(from, to, mayDelete).finish(t, false, "2 failed", "but not the attributes", "another snapshot")
		expect(t, "kept", to.do("GET", "__ds/attrs/s/attributes", "").body+to.bootstrap("s/snapshot"), `{"title":"mine"}mine`)
	}
}

func TestLargeAppendsAreSplitWhereThatKeepsTheMeaning(t *testing.T) {
	from, to := newSite(t, "source", 0), newSite(t, "destination", 1000)
	large := strings.Repeat("€", 1001)
	from.create("s/text", asText, "first")
	from.compact("s/text", "state")
	from.create("s/document", asBytes, "first")
	from.compact("s/document", "state")
	from.create("s/bytes", asBytes, "")
	for _, name := range []string{"s/text", "s/document", "s/bytes"} {
		from.append(name, large)
		from.append(name, "last")
	}
	from.create("s/messages", asJSON, "["+strings.Repeat(`"message",`, 500)+"1]")
	from.create("s/message", asJSON, `"`+large+`"`)
	r := newRun(from, to, false)
	r.finish(t, false, "3 copied and verified, 2 failed", "s/bytes: an append of 3.0 kB is too large for the destination, and is split",
		"s/document: an append of 3.0 kB is too large", "s/message: a message of 3.0 kB is too large")
	if strings.Contains(r.messages.String(), "delete") {
		t.Errorf("deleting does not help:\n%s", &r.messages)
	}
	for _, name := range []string{"s/text", "s/bytes", "s/messages"} {
		expect(t, name, to.retained(name), from.retained(name))
	}
	if parts := to.bootstrap("s/text"); !utf8.ValidString(parts) || !strings.HasSuffix(parts, "€|last") {
		t.Errorf("the text is split as %q", parts)
	}
}

func TestASnapshotInsideJoinedAppends(t *testing.T) {
	for _, mayDelete := range []bool{false, true} {
		from, to := newSites(t)
		from.release = release03
		from.create("s/a", asBytes, strings.Repeat("x", 2*cheapBootstrap))
		r := newRun(from, to, mayDelete)
		r.passes(t.Context(), 1)
		at := from.append("s/a", "one")
		from.append("s/a", "two")
		r.passes(t.Context(), 1)
		from.do("PUT", "__ds/snapshot/s/a?offset="+at, "state")
		r.passes(t.Context(), 1)
		from.append("s/a", "three")
		r.finish(t, mayDelete, "inside appends that were joined")
		expect(t, "data", to.retained("s/a"), from.retained("s/a"))
		if mayDelete {
			expect(t, "bootstrap", to.bootstrap("s/a"), "state|two|three")
		}
	}
}

func TestACopyLivesAsLongAsItsSource(t *testing.T) {
	from, to := newSites(t)
	from.create("s/a", asText, "x", "Stream-TTL", "3600")
	r := newRun(from, to, false)
	r.passes(t.Context(), 1)
	for _, s := range []*site{from, to} {
		s.elapsed.Add(int64(40 * time.Minute))
	}
	r.schedule.entries["a"].dest.renewAt = time.Now().Add(-time.Minute)
	r.passes(t.Context(), 1)
	for _, s := range []*site{from, to} {
		s.elapsed.Add(int64(40 * time.Minute))
	}
	expect(t, "the source, which nobody has used", from.try("HEAD", "s/a", "").status, http.StatusNotFound)
	expect(t, "the copy", to.try("HEAD", "s/a", "").status, http.StatusOK)
}

func TestNamesKeepTheirSpelling(t *testing.T) {
	var asked sync.Map
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		path, _, _ := strings.Cut(r.RequestURI, "?")
		asked.Store(path, true)
		w.Header().Set("Stream-Next-Offset", "5")
		w.Header().Set("Stream-Up-To-Date", "true")
		w.Header().Set("Content-Type", asText)
		_, _ = io.WriteString(w, "hello")
	}))
	defer server.Close()
	from, to := newSites(t)
	for _, c := range []struct{ base, line, want string }{
		{"/v1/stream/", "/v1/stream/idp|42", "/v1/stream/idp|42"},
		{"/v1/stream/", "/v1/stream/u%40x^{a}%7c b", "/v1/stream/u%40x^{a}%7c%20b"},
		{"/v1/stream/", "plain|%", "/v1/stream/plain%7C%25"},
		{"/v1/stream/a|%41/", server.URL + "/v1/stream/a|%41/b", "/v1/stream/a|%41/b"},
	} {
		asked.Clear()
		r := newRun(from, to, false)
		r.From.URL, _ = url.Parse(server.URL + c.base)
		name, err := r.From.NameOf(c.line)
		if err != nil {
			t.Fatal(err)
		}
		r.From.Options.HTTP, r.Prefix, r.Names = server.Client(), false, []string{name}
		r.finish(t, true)
		for path := range asked.Range {
			expect(t, "request", path.(string), c.want)
		}
		expect(t, "copy", to.retained("s/"+url.PathEscape(decode(name))), "hello")
	}
}

func TestAFailedCreateMakesNoStreamTheCopysOwn(t *testing.T) {
	from, to := newSites(t)
	from.create("s/a", asText, "x")
	to.around = func(r *http.Request, serve func() *http.Response) (*http.Response, error) {
		if r.Method == http.MethodPut {
			return nil, errors.New("down")
		}
		return serve(), nil
	}
	r := newRun(from, to, true)
	r.passes(t.Context(), 1)
	to.create("s/a", asText, "")
	r.passes(t.Context(), 1)
	from.do("DELETE", "s/a", "")
	r.finish(t, false, "not known to have created it")
	expect(t, "data", to.retained("s/a"), "x")
}

func TestAHiddenDestinationDoesNotCountAsDeleted(t *testing.T) {
	from, to := newSites(t)
	from.create("s/a", asText, "x")
	to.around = func(r *http.Request, serve func() *http.Response) (*http.Response, error) {
		defer to.hide("s/a", r.Method == http.MethodPut || to.try("HEAD", "s/a", "").ok())
		return serve(), nil
	}
	r := newRun(from, to, true, "a")
	r.passes(t.Context(), 1)
	from.do("DELETE", "s/a", "")
	r.finish(t, false, "may also mean that access is denied")
}
