package httpapi

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"ursula/core/httpapi/access"
	"ursula/core/store"
	"ursula/core/stream"
	"ursula/integration/lib/testtier"
)

// report is an event of a request for many streams.
type report struct {
	event       string
	Stream      string `json:"stream_id"`
	Next        string `json:"next_offset"`
	ContentType string `json:"content_type"`
	UpToDate    bool   `json:"up_to_date"`
	Closed      bool
	Messages    json.RawMessage
	Text        string
	Base64      []byte
	Status      any
	Code        string
	Detail      string
}

func (r report) content() string { return string(r.Messages) + r.Text + string(r.Base64) }

type reports struct {
	*sseReader
	close func() error
}

func (s *server) reports(method, path, body string) reports {
	s.t.Helper()
	res := s.open(method, path, body)
	s.t.Cleanup(func() { res.Body.Close() })
	if res.StatusCode != 200 || res.Header.Get("Content-Type") != "text/event-stream" || res.Header.Get("Cache-Control") != "no-store, no-transform" {
		s.t.Fatalf("%d %v", res.StatusCode, res.Header)
	}
	return reports{newSSEReader(s.t, res.Body), res.Body.Close}
}

const followPath = "__ds/streams?live=sse"

// followList takes names, each with an optional "@offset".
func (s *server) followList(streams ...string) reports {
	s.t.Helper()
	return s.reports("POST", followPath, listOf(streams...))
}

func listOf(streams ...string) string {
	var items []string
	for _, text := range streams {
		name, at, _ := strings.Cut(text, "@")
		items = append(items, fmt.Sprintf(`{"stream_id":%q,"offset":%q}`, name, cmp.Or(at, "-1")))
	}
	return `{"streams":[` + strings.Join(items, ",") + `]}`
}

func (rs reports) report() (r report) {
	rs.t.Helper()
	e, ok := rs.next()
	if err := json.Unmarshal([]byte(e.data), &r); !ok || err != nil {
		rs.t.Fatalf("event %q: %v", e, err)
	}
	r.event = e.kind
	return r
}

// byStream returns the next n events, which are of different streams.
func (rs reports) byStream(n int) map[string]report {
	rs.t.Helper()
	all := map[string]report{}
	for range n {
		r := rs.report()
		all[r.Stream] = r
	}
	if len(all) != n {
		rs.t.Fatalf("events of %v", slices.Collect(maps.Keys(all)))
	}
	return all
}

func TestFollowAList(t *testing.T) {
	for version := 1; version <= 2; version++ {
		s := serveVersion(t, version, nil)
		s.create("json", "application/json", `[{"a": 1},"x\ny"]`)
		s.create(`te"xt`, "text/plain", "one\r\n\nevent: data\n")
		s.create("bytes", "application/octet-stream", "\x00\xff")
		s.create("late", "text/plain", "old")
		rs := s.followList("json", `te"xt`, "bytes", "late@now", "missing")
		first := rs.byStream(5)
		for name, want := range map[string]string{"json": `[{"a":1},"x\ny"]`, `te"xt`: "one\r\n\nevent: data\n", "bytes": "\x00\xff", "late": ""} {
			head := s.do("HEAD", name, "").header
			if r := first[name]; r.content() != want || !r.UpToDate || r.Next != head.Get("Stream-Next-Offset") || r.ContentType != head.Get("Content-Type") {
				t.Errorf("%s: %+v", name, r)
			}
		}
		if r := first["missing"]; r.event != "error" || r.Status != 404.0 || r.Code != "stream-not-found" {
			t.Errorf("%+v", r)
		}
		s.do("POST", "json", "[3,4]", "Content-Type", "application/json")
		rs.expect("data", `{"stream_id":"json","next_offset":"`+offset(23)+`","up_to_date":true,"messages":[3,4]}`)
		s.push("late", "text/plain", "a\xe2\x82", false)
		s.push("late", "text/plain", "\xac", false)
		for text := ""; text != "a€"; {
			if text += rs.report().Text; !strings.HasPrefix("a€", text) || len(text) == 0 {
				t.Fatalf("text %q", text)
			}
		}
		s.push("late", "text/plain", "\xff", true)
		if r := rs.report(); !r.Closed || string(r.Base64) != "\xff" {
			t.Errorf("text that is not UTF-8: %+v", r)
		}
		s.push("json", "", "", true)
		rs.expect("data", `{"stream_id":"json","next_offset":"`+offset(23)+`","up_to_date":true,"closed":true}`)
		s.do("DELETE", "bytes", "")
		s.do("DELETE", `te"xt`, "")
		s.create("bytes", "text/plain", "another stream")
		for name, r := range rs.byStream(2) {
			if r.event != "error" {
				t.Errorf("%s: %+v", name, r)
			}
		}
		rs.expectEnd()
	}
}

func TestInvalidListsAreRefused(t *testing.T) {
	testtier.Large(t)
	s := serve(t, nil)
	var long []string
	for i := range 10_001 {
		long = append(long, fmt.Sprint(i))
	}
	for body, want := range map[string]string{
		"": "EOF", "[]": "expected", `{"streams":[]}`: "empty", `{"streams":["a"]}`: "stream 0", `{"streams":[{}]}`: "empty segment",
		`{"streams":[{"stream_id":"a","ofset":"now"}]}`: "ofset", `{"streams":[{"stream_id":"a","offset":""}]}`: "invalid offset",
		`{"streams":[{"stream_id":"a"}],"x":1}`: "expected", listOf("a") + "{}": "expected", listOf("a", "b", "a"): "twice",
		listOf("a", "b@7"): "stream 1", listOf("a/../b"): "segment", `{"streams":[{"stream_id":"a\u0000snapshot"}]}`: "control",
		`{"streams":[{"stream_id":"a","stream_id":"b"}]}`: "twice", `{"streams":[{"stream_id":"a","offset":"now","offset":"-1"}]}`: "twice",
		`{"streams":[{"stream_id":"a","offset":7}]}`: "number", listOf(long...): "at most 10000",
	} {
		if r := s.do("POST", followPath, body); r.status != 400 || !strings.Contains(r.body, "invalid-stream-list") || !strings.Contains(r.body, want) {
			t.Errorf("%.60s: %d %s", body, r.status, r.body)
		}
	}
	s.followList(long[1:]...).byStream(10_000)
	s.expect(s.do("POST", "__ds/streams", listOf("a")), 400)
	s.expect(s.do("GET", "__ds/streams?live=long-poll", ""), 400)
	s.expect(s.do("GET", "/none/streams?live=sse", ""), 404)
	s.expect(s.do("PUT", "__ds/streams", ""), 405, "Allow", "GET, HEAD, POST, OPTIONS")
}

type policyFunc func(op access.Operation, name string) error

func (f policyFunc) Allow(_ *http.Request, op access.Operation, name string) (access.Grant, error) {
	return access.Grant{}, f(op, name)
}

func TestErrorEventsSayWhatAGetSays(t *testing.T) {
	var revoked atomic.Bool
	s := serve(t, func(o *Options) {
		o.Access = policyFunc(func(op access.Operation, name string) error {
			if op != access.Read {
				return nil
			}
			if name == "v1/fine" && revoked.Load() {
				return access.ErrDenied
			}
			return map[string]error{"v1/hidden": access.ErrHidden, "v1/denied": access.ErrDenied}[name]
		})
	})
	for _, name := range []string{"trimmed", "hidden", "denied", "other", "short", "fine"} {
		s.create(name, "application/json", "[1,2]")
	}
	s.expect(s.do("PUT", "__ds/snapshot/trimmed?record=1", "x"), 204)
	s.expect(s.do("PUT", "__ds/retention/trimmed?record=1", ""), 204)
	streams := []string{"hidden@-1", "denied@-1", "missing@-1", "trimmed@-1", "other@" + offset(3), "short@" + offsetOf(5, 99)}
	rs := s.followList(append(streams, "fine")...)
	events := rs.byStream(7)
	for _, text := range streams {
		name, at, _ := strings.Cut(text, "@")
		get, got := s.do("GET", name+"?offset="+at, ""), events[name]
		var want report
		if err := json.Unmarshal([]byte(get.body), &want); err != nil || got.event != "error" || got.Status != want.Status ||
			got.Code != want.Code || got.Next != get.header.Get("Stream-Next-Offset") || name != "other" && got.Detail != want.Detail {
			t.Errorf("%s: %+v, and a GET %s", name, got, get.body)
		}
	}
	revoked.Store(true)
	s.push("fine", "application/json", "3,\n", false)
	if r := rs.report(); r.Status != 403.0 || r.content() != "" {
		t.Errorf("after a revocation: %+v", r)
	}

	rs = s.reports("GET", followPath, "")
	rs.expect("listing", "{}")
	if listed := slices.Sorted(maps.Keys(rs.byStream(3))); !slices.Equal(listed, []string{"other", "short", "trimmed"}) {
		t.Errorf("the prefix has %v", listed)
	}
	rs.expect("listed", "{}")
}

func TestABacklogDoesNotStarveOtherStreams(t *testing.T) {
	s := serve(t, nil)
	var names []string
	for i := range 40 {
		names = append(names, fmt.Sprint("long/", i))
		s.create(names[i], "text/plain", strings.Repeat("x", 2<<20))
	}
	s.create("short", "text/plain", "a")
	rs, before := s.followList(append(names, "short")...), 0
	for _, want := range []string{"a", "b"} {
		r := rs.report()
		for ; r.Stream != "short"; r = rs.report() {
			before += len(r.Text)
		}
		if r.Text != want || before > 30<<20 { // socket buffers hold some
			t.Fatalf("%q came after %d bytes", r.Text, before)
		}
		s.push("short", "text/plain", "b", false)
	}
}

// Writers race with a reader that stalls and reconnects, with gaps of the feed, and with reads that
// fail.
func TestEveryByteOfAListArrivesOnce(t *testing.T) {
	const streams, appends = 20, 150
	s := serve(t, nil)
	var reads atomic.Int64
	s.store.Before = func(op string, _ stream.Name) error {
		if op == "read" && reads.Add(1) == 30 {
			return store.ErrUnavailable
		}
		return nil
	}
	want, got, at := map[string]string{}, map[string]string{}, map[string]string{}
	var writers sync.WaitGroup
	defer writers.Wait()
	for i := range streams {
		name, random := fmt.Sprint(i), rand.New(rand.NewPCG(1, uint64(i)))
		var parts []string
		for n := range appends {
			parts = append(parts, fmt.Sprint(n, strings.Repeat("€", random.IntN(1<<random.IntN(14)))))
		}
		text := strings.Join(parts, "")
		want[name], at[name] = text, "-1"
		s.create(name, "text/plain", "")
		writers.Go(func() {
			for n, rest := 0, text; rest != ""; n++ {
				size := min(len(rest), 1+random.IntN(len(text)/appends*2))
				s.push(name, "text/plain", rest[:size], size == len(rest))
				if rest = rest[size:]; n%50 == i {
					s.store.Feed.Gap()
				}
				time.Sleep(time.Duration(random.IntN(1000)) * time.Microsecond)
			}
		})
	}
	for random := rand.New(rand.NewPCG(2, 0)); len(at) > 0; {
		var list []string
		for name, offset := range at {
			list = append(list, name+"@"+offset)
		}
		rs := s.followList(list...)
		for n := random.IntN(400); n > 0 && len(at) > 0; n-- {
			r := rs.report()
			if r.event == "delayed" {
				continue
			}
			if got[r.Stream], at[r.Stream] = got[r.Stream]+r.Text, r.Next; r.Closed {
				delete(at, r.Stream)
			}
			if n%100 == 0 {
				time.Sleep(20 * time.Millisecond)
			}
		}
		_ = rs.close()
	}
	if !maps.Equal(got, want) {
		t.Error("the reader got other bytes than were written")
	}
}

func TestAFailingReadIsRepeated(t *testing.T) {
	s := serve(t, nil)
	s.create("a", "text/plain", "a")
	s.create("b", "text/plain", "b")
	var healed atomic.Bool
	s.store.Before = func(op string, name stream.Name) error {
		if name == "v1/a" && !healed.Load() {
			return store.ErrUnavailable
		}
		return nil
	}
	rs := s.followList("a", "b")
	if first := rs.byStream(2); first["a"].event != "delayed" || first["a"].Status != 503.0 || first["b"].Text != "b" {
		t.Errorf("%+v", first)
	}
	healed.Store(true)
	if r := rs.report(); r.Text != "a" {
		t.Errorf("%+v", r)
	}
}

func TestAMessageLargerThanATurnArrivesWhole(t *testing.T) {
	s := serve(t, nil)
	large := `"` + strings.Repeat("x", 1<<20) + `"`
	s.create("a", "application/json", large)
	rs := s.followList("a")
	for range 2 {
		if r := rs.report(); r.content() != "["+large+"]" {
			t.Errorf("%d bytes", len(r.content()))
		}
		s.do("POST", "a", large, "Content-Type", "application/json")
	}
}

func TestFollowAPrefix(t *testing.T) {
	s := serve(t, nil)
	s.expect(s.do("PUT", "/docs", ""), 201)
	s.create("/docs/run-1", "text/plain", "a")
	s.create("/docs/ruby", "text/plain", "")
	rs := s.reports("GET", "/docs/streams?live=sse&prefix=run-", "")
	expect := func(event, name string, status any) {
		t.Helper()
		next := s.do("HEAD", "/docs/"+cmp.Or(name, "none"), "").header.Get("Stream-Next-Offset")
		if r := rs.report(); r.event != event || r.Stream != name || r.Status != status || r.Next != next {
			t.Fatalf("%+v, want %s of %q at %s", r, event, name, next)
		}
	}
	expect("listing", "", nil)
	expect("stream", "run-1", "Open")
	expect("listed", "", nil)
	s.do("POST", "/docs/ruby", "x", "Content-Type", "text/plain")
	s.expect(s.do("PUT", "/docs/run-1/snapshot/"+s.do("HEAD", "/docs/run-1", "").header.Get("Stream-Next-Offset"), "state"), 204)
	s.create("/docs/run-2", "text/plain", "")
	expect("stream", "run-2", "Open")
	s.do("POST", "/docs/run-2", "b", "Content-Type", "text/plain")
	expect("stream", "run-2", "Open")
	s.do("POST", "/docs/run-2", "", "Stream-Closed", "true")
	expect("stream", "run-2", "Closed")
	s.do("DELETE", "/docs/run-1", "")
	expect("deleted", "run-1", nil)

	// Report an old state late.
	s.store.Feed.Report([]stream.Event{{Name: "docs/run-2", ID: 1}})
	expect("stream", "run-2", "Closed")
	s.store.Feed.Gap()
	expect("listing", "", nil)
	expect("stream", "run-2", "Closed")
	expect("listed", "", nil)
}

func TestAPrefixListsAgainWhenItsReaderIsSlow(t *testing.T) {
	const streams = 5000
	s := serve(t, nil)
	stalled, resume := make(chan struct{}), make(chan struct{})
	s.store.Before = func(op string, name stream.Name) error {
		if op == "head" && name == "v1/0" {
			close(stalled)
			<-resume
		}
		return nil
	}
	rs := s.reports("GET", followPath, "")
	rs.expect("listing", "{}", "listed", "{}")
	for i := range streams {
		if _, err := s.store.Create(t.Context(), &stream.Command{Op: stream.OpCreate, Name: nameOf(fmt.Sprint(i)), Expiry: stream.Forever()}); err != nil {
			t.Fatal(err)
		}
		<-stalled
	}
	close(resume)
	rs.report()
	rs.expect("listing", "{}")
	rs.byStream(streams)
	rs.expect("listed", "{}")
}

// slowLister counts the listings in progress, which last until release is closed.
type slowLister struct {
	Buckets
	begun   *atomic.Int64
	release chan struct{}
}

func (l slowLister) Streams(ctx context.Context, prefix string, after stream.Name, limit int) ([]stream.Info, bool, error) {
	l.begun.Add(1)
	<-l.release
	return l.Buckets.Streams(ctx, prefix, after, limit)
}

func TestFewFollowsOfAPrefixListAtATime(t *testing.T) {
	lister := slowLister{begun: new(atomic.Int64), release: make(chan struct{})}
	s := serve(t, func(o *Options) {
		lister.Buckets = o.Buckets
		o.Buckets, o.Answers = lister, 8<<20
	})
	var all []reports
	for range 30 {
		all = append(all, s.reports("GET", followPath, ""))
	}
	time.Sleep(100 * time.Millisecond) // a turn of a read would have expired
	if begun := lister.begun.Load(); begun > 5 {
		t.Errorf("%d listings are in progress", begun)
	}
	close(lister.release)
	for _, rs := range all {
		rs.expect("listing", "{}", "listed", "{}")
	}
}

func TestFollowersAreLimitedAndEnd(t *testing.T) {
	s := serve(t, func(o *Options) { o.Followers, o.Rotate = 3, forever })
	names := numbered("", 11)
	for _, name := range names {
		s.create(name, "text/plain", "")
	}
	list := s.followList(names...)
	prefix := s.reports("GET", followPath, "")
	s.expect(s.do("POST", followPath, listOf("0")), 429, "Retry-After", "1")
	s.expect(s.do("GET", followPath, ""), 429)
	// An EventSource would give up after a 429.
	s.expect(s.do("GET", followPath, "", hLastEventID, "listing"), 200)
	list.byStream(11)
	prefix.byStream(12)
	prefix.expect("listed", "{}")
	if err := s.h.Drain(t.Context()); err != nil {
		t.Fatal(err)
	}
	list.expectEnd()
	prefix.expectEnd()

	s = serve(t, func(o *Options) { o.Followers, o.Rotate = 1, time.Millisecond })
	s.create("0", "text/plain", "a")
	s.store.Before = func(string, stream.Name) error { time.Sleep(20 * time.Millisecond); return nil }
	if r := s.do("POST", followPath, listOf("0")); !strings.Contains(r.body, `"text":"a"`) {
		t.Errorf("the connection ended before its first read: %q", r.body)
	}
}
