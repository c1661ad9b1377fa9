package console_test

import (
	"fmt"
	"html"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"ursula/control/console"
)

const agentPage = console.Root + "subscription?bucket=team&id=agent"

// withAgent returns a console at noon. Its bucket team has the subscription agent, which a document
// describes.
func withAgent(document string) http.Handler {
	const subscriptions = "/v1/buckets/team/stream/__ds/subscriptions"
	documents := map[string]string{"/team/streams": `{}`, subscriptions: `{"subscriptions":[{"id":"agent"}]}`, subscriptions + "/agent": document}
	return console.New(console.Options{
		URL: func(*http.Request) string { return "" }, Now: func() time.Time { return time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC) },
		Streams: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if documents[r.URL.Path] == "" {
				w.WriteHeader(http.StatusNotFound)
			}
			_, _ = io.WriteString(w, documents[r.URL.Path])
		}),
	})
}

// rowsOf returns the texts of each row of a page's table, joined by "|".
func rowsOf(page string) (rows []string) {
	tags := regexp.MustCompile(`(<[^>]*>)+`)
	for _, row := range regexp.MustCompile(`<th scope="row">.*?</tr>`).FindAllString(page, -1) {
		rows = append(rows, html.UnescapeString(strings.Trim(tags.ReplaceAllString(row, "|"), "|")))
	}
	return rows
}

// follow returns the page to which the link with a text leads.
func follow(t *testing.T, c http.Handler, page, text string) string {
	t.Helper()
	link := regexp.MustCompile(`<a href="([^"]*)"[^>]*>` + regexp.QuoteMeta(text) + `</a>`).FindStringSubmatch(page)
	if link == nil {
		t.Fatalf("no link %q in %.3000s", text, page)
	}
	return get(c, html.UnescapeString(link[1])).Body.String()
}

func TestASubscriptionShowsItsPendingStreamsOldestFirst(t *testing.T) {
	const streams = `"streams":[
		{"path":"ahead","pending_bytes":1,"pending_since":"2026-01-01T12:00:05.000Z"},
		{"path":"closed","pending_bytes":0,"pending_since":"2026-01-01T11:59:55.000Z"},
		{"path":"done"},
		{"path":"due","pending_bytes":2,"pending_since":"2026-01-01T11:00:00.000Z","attempt":{"count":2,"crashes":1}},
		{"path":"running","pending_bytes":3,"pending_since":"2026-01-01T11:58:30.000Z","attempt":{"count":1,"running":true}},
		{"path":"stuck","pending_bytes":1500,"pending_since":"2025-12-31T09:00:00.000Z","attempt":{"count":9,"crashes":2,"retry_in_ms":100,"error":"no model"}}]`
	c := withAgent(`{"holder":"worker-1",` + streams + `}`)
	page := follow(t, c, get(c, console.Root+"?bucket=team").Body.String(), "agent")
	want := []string{
		"stuck|1 d 3 h|1.5 kB|attempt 9, 2 crashes, retry in 1 s|no model",
		"due|1 h|2 B|attempt 2, 1 crash, retry due",
		"running|1 min 30 s|3 B|attempt 1, running",
		"closed|5 s|0 B",
		"ahead|0 s|1 B",
	}
	if got := rowsOf(page); !slices.Equal(got, want) || !strings.Contains(page, ">worker-1<") {
		t.Errorf("%q in %s", got, page)
	}
	if got := rowsOf(follow(t, c, page, "Failing 2")); !slices.Equal(got, want[:2]) {
		t.Errorf("failing: %q", got)
	}
	want[2] = "running|1 min 30 s|3 B|attempt 1, interrupted"
	if got := rowsOf(get(withAgent(`{`+streams+`}`), agentPage+"&only=failing").Body.String()); !slices.Equal(got, want[:3]) {
		t.Errorf("failing without a holder: %q", got)
	}
}

func TestASubscriptionSaysWhyItListsNoStreams(t *testing.T) {
	for document, want := range map[string]string{
		`{"streams":[{"path":"a"}],"backlog":{"streams":0}}`: "No stream is pending",
		// This response is from release 0.5.
		`{"streams":[{"path":"a"}],"backlog":{"streams":1}}`:                           "not known",
		`{"streams":[{"path":"a"}]}`:                                                   "not known",
		`{"streams":[{"path":"a","pending_since":"2026-01-01T11:00:00Z"}]}`:            "No stream is failing",
		`{"type":"webhook","status":"failed","failure":{"message":"it answered 413"}}`: "failed: it answered 413",
	} {
		if page := get(withAgent(document), agentPage+"&only=failing").Body.String(); !strings.Contains(page, want) {
			t.Errorf("%s: no %q in %s", document, want, page)
		}
	}
}

func TestTheLargestBacklogIsPaged(t *testing.T) {
	streams := make([]string, 10_000)
	for i := range streams { // the newest first
		streams[i] = fmt.Sprintf(`{"path":"%d","pending_since":"%s"}`, len(streams)-i, time.Unix(int64(1e9-i), 0).Format(time.RFC3339))
	}
	c := withAgent(`{"streams":[` + strings.Join(streams, ",") + `]}`)
	want := func(page, first string) string {
		t.Helper()
		if rows := rowsOf(page); len(rows) != 100 || !strings.HasPrefix(rows[0], first+"|") || len(page) > 50_000 {
			t.Fatalf("%d bytes with the rows %.10q, want 100 from %s on", len(page), rows, first)
		}
		return page
	}
	second := want(follow(t, c, want(get(c, agentPage+"&page=-1").Body.String(), "1"), "Newer"), "101")
	want(follow(t, c, second, "Newest"), "9901")
	want(follow(t, c, want(get(c, agentPage+"&page=9223372036854775807").Body.String(), "9901"), "Older"), "9801")
}

func TestWhatUsersWriteIsTextInThePageOfASubscription(t *testing.T) {
	c := withAgent(strings.ReplaceAll(`{"pattern":X,"holder":X,"failure":{"message":X},
		"streams":[{"path":X,"pending_since":"2026-01-01T11:00:00Z","attempt":{"error":X}}]}`, "X", `"\"><script>"`))
	if page := get(c, agentPage).Body.String(); strings.Contains(page, "<script>") || strings.Count(page, "&#34;&gt;&lt;script&gt;") != 5 {
		t.Error(page)
	}
}

func TestTheIDOfASubscriptionIsOneSegment(t *testing.T) {
	for id, want := range map[string]string{"..": "%2E%2E", "a/claim": "a%2Fclaim", "a?b#": "a%3Fb%23", "%zz\n": "%25zz%0A"} {
		var asked string
		c := console.New(console.Options{Streams: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			asked = r.URL.EscapedPath()
			w.WriteHeader(http.StatusNotFound)
		})})
		if w := get(c, console.Root+"subscription?id="+url.QueryEscape(id)); w.Code != http.StatusNotFound || asked != "/v1/stream/__ds/subscriptions/"+want {
			t.Errorf("%q: %d after a request for %s", id, w.Code, asked)
		}
	}
}
