package server

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"ursula/cmd/ursula/config"
	"ursula/core/httpapi/access"
)

// openServer opens everything behind the public listener.
func openServer(t *testing.T) *Server {
	t.Helper()
	return openServerWith(t, access.AllowAll{})
}

func openServerWith(t *testing.T, policy access.Policy, changes ...func(*config.Config)) *Server {
	t.Helper()
	c := config.Default()
	c.AdminListen, c.Data, c.Groups = "127.0.0.1:0", t.TempDir(), 2
	for _, change := range changes {
		change(&c)
	}
	s := newTestServer(c, slog.New(slog.DiscardHandler))
	s.access = policy
	t.Cleanup(func() {
		if err := s.close(); err != nil {
			t.Error(err)
		}
	})
	if err := s.open(t.Context()); err != nil {
		t.Fatal(err)
	}
	return s
}

// send asks the public handler and returns the status.
func send(s *Server, method, target, body string) int {
	r := httptest.NewRequest(method, "http://127.0.0.1"+target, strings.NewReader(body))
	r.Header.Set("Content-Type", "text/plain")
	w := httptest.NewRecorder()
	s.public.Server.Handler.ServeHTTP(w, r)
	return w.Code
}

// scrape returns what the administrator's handler tells of a metric, by name and
// labels.
func scrape(t *testing.T, s *Server, metric string) string {
	t.Helper()
	w := httptest.NewRecorder()
	s.admin.Handler.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "http://127.0.0.1/metrics", nil))
	line := regexp.MustCompile("(?m)^" + regexp.QuoteMeta(metric) + " (.*)$").FindStringSubmatch(w.Body.String())
	if line == nil {
		return "nothing"
	}
	return line[1]
}

// TestMetricsOfARunningServer follows two streams and their requests from the
// public handler to a scrape.
func TestMetricsOfARunningServer(t *testing.T) {
	s := openServer(t)
	for _, row := range []struct {
		method, target, body string
		status               int
	}{
		{"PUT", "/v1/stream/a", "", 201}, {"PUT", "/v1/stream/b", "hello", 201},
		{"POST", "/v1/stream/a", "hello", 204}, {"POST", "/v1/stream/missing", "x", 404},
		{"GET", "/v1/stream/a?offset=-1", "", 200}, {"GET", "/v1/stream/a?offset=-1&live=long-poll", "", 200},
		{"GET", "/v1/stream/__ds/subscriptions/none", "", 404}, {"GET", "/elsewhere.html", "", 400},
	} {
		if got := send(s, row.method, row.target, row.body); got != row.status {
			t.Errorf("%s %s: %d, want %d", row.method, row.target, got, row.status)
		}
	}
	least := s.config.Limits.Streams
	if limit, err := strconv.ParseFloat(scrape(t, s, "ursula_streams_limit"), 64); err != nil || least < 1_000_000 || limit < float64(least) {
		t.Errorf("the default limit is %v streams, want at least %d and a million: %v", limit, least, err)
	}
	const count = "ursula_http_request_duration_seconds_count"
	for metric, want := range map[string]string{
		"ursula_groups": "2", "ursula_groups_leading": "2", "ursula_streams": "2", "ursula_live_readers": "0", "ursula_store_s3": "0",
		"ursula_ready":           "0", // nobody awaits it here
		"ursula_hot_limit_bytes": "2.68435456e+08", "ursula_streams_usage_percent": "0",
		count + `{method="PUT",route="stream",status="2xx"}`:  "2",
		count + `{method="POST",route="stream",status="2xx"}`: "1",
		count + `{method="POST",route="stream",status="4xx"}`: "1",
		count + `{method="GET",route="stream",status="2xx"}`:  "1",
		count + `{method="GET",route="live",status="2xx"}`:    "1",
		count + `{method="GET",route="control",status="4xx"}`: "1",
		count + `{method="GET",route="other",status="4xx"}`:   "1",

		`ursula_http_refusals_total{code="subscription-not-found",route="control",status="4xx"}`: "1",
	} {
		if got := scrape(t, s, metric); got != want {
			t.Errorf("%s is %s, want %s", metric, got, want)
		}
	}
	if err := s.stores.Calls.Put(t.Context(), "g1/a.x", []byte("hello")); err != nil {
		t.Fatal(err)
	}
	if got := scrape(t, s, `ursula_store_request_duration_seconds_count{operation="put",outcome="done"}`); got != "1" {
		t.Errorf("%s requests for one object", got)
	}
	for _, metric := range []string{"ursula_hot_bytes", "ursula_unflushed_bytes", "ursula_journal_records_total",
		"ursula_journal_disk_bytes", "ursula_journal_sync_duration_seconds_count"} {
		if got := scrape(t, s, metric); got == "0" || got == "nothing" {
			t.Errorf("%s is %s after appends", metric, got)
		}
	}
}

// TestMetricsBeforeTheNode scrapes a server whose storage is not open yet.
func TestMetricsBeforeTheNode(t *testing.T) {
	s := newTestServer(config.Default(), slog.New(slog.DiscardHandler))
	s.config.AdminListen = "127.0.0.1:0"
	if err := s.openTelemetry(); err != nil {
		t.Fatal(err)
	}
	if err := s.openAdmin(); err != nil {
		t.Fatal(err)
	}
	defer s.close()
	if got := scrape(t, s, "ursula_streams"); got != "nothing" {
		t.Errorf("ursula_streams is %s", got)
	}
	if got := scrape(t, s, "go_goroutines"); got == "nothing" {
		t.Error("the process tells nothing about itself")
	}
}

// TestTheAdminPortOfAServerThatCloses answers for as long as it listens, and asks
// nothing of what may be closed.
func TestTheAdminPortOfAServerThatCloses(t *testing.T) {
	s := openServer(t)
	s.state.SetClosing()
	for path, want := range map[string]int{"/healthz": 200, "/readyz": 503, "/metrics": 503, "/v1/cluster": 503} {
		w := httptest.NewRecorder()
		s.admin.Handler.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "http://127.0.0.1"+path, nil))
		if w.Code != want {
			t.Errorf("%s: %d, want %d", path, w.Code, want)
		}
	}
}
