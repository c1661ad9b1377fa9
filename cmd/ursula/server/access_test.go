package server

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"ursula/cmd/ursula/config"
	"ursula/core/httpapi/access"
	"ursula/integration/lib/wire"
)

// questions is a policy that refuses what it is asked.
type questions []string

// Allow implements access.Policy.
func (q *questions) Allow(_ *http.Request, op access.Operation, name string) (access.Grant, error) {
	*q = append(*q, string(op)+" "+name)
	return access.Grant{}, access.ErrDenied
}

// TestBothPortsAsk wants one policy to decide about clients and administrators.
func TestBothPortsAsk(t *testing.T) {
	var asked questions
	s := openServerWith(t, &asked)
	for _, target := range []string{"/v1/stream/a", "/v1/stream/__ds/jwks.json"} {
		if got := send(s, http.MethodGet, target, ""); got != http.StatusForbidden {
			t.Errorf("%s: %d", target, got)
		}
	}
	for _, target := range []string{"/metrics", "/v1/cluster"} {
		w := httptest.NewRecorder()
		s.admin.Handler.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "http://127.0.0.1"+target, nil))
		if w.Code != http.StatusForbidden {
			t.Errorf("%s: %d", target, w.Code)
		}
	}
	want := questions{"read v1/a", "subscribe v1/__ds/jwks.json", "administer /metrics", "administer /v1/cluster"}
	if !slices.Equal(asked, want) {
		t.Errorf("asked %q, want %q", asked, want)
	}
}

func TestTrustedScrapersGetOnlyTheMetrics(t *testing.T) {
	s := openServerWith(t, new(questions), func(c *config.Config) { c.TrustedScrapers, c.Pprof = "192.0.2.0/24", true })
	const trusted, other = "192.0.2.7:1", "127.0.0.1:1"
	for _, c := range []struct {
		from, method, target string
		want                 int
	}{
		{trusted, "GET", "/metrics", http.StatusOK},
		{other, "GET", "/metrics", http.StatusForbidden},
		{trusted, "POST", "/metrics", http.StatusForbidden},
		{trusted, "GET", "/v1/cluster", http.StatusForbidden},
		{trusted, "GET", "/debug/pprof/cmdline", http.StatusForbidden},
	} {
		w, r := httptest.NewRecorder(), httptest.NewRequest(c.method, "http://127.0.0.1"+c.target, nil)
		r.RemoteAddr = c.from
		r.Header.Set("X-Forwarded-For", "192.0.2.7")
		if s.admin.Handler.ServeHTTP(w, r); w.Code != c.want {
			t.Errorf("%+v: %d", c, w.Code)
		}
	}
}

// tokenNeeded is a policy that knows nobody.
type tokenNeeded struct{}

// Allow implements access.Policy.
func (tokenNeeded) Allow(*http.Request, access.Operation, string) (access.Grant, error) {
	return access.Grant{}, access.ErrUnauthenticated
}

func TestARefusedScrapeNamesTheSetting(t *testing.T) {
	s := openServerWith(t, tokenNeeded{})
	for target, want := range map[string]bool{"/metrics": true, "/v1/cluster": false} {
		w := httptest.NewRecorder()
		s.admin.Handler.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "http://127.0.0.1"+target, nil))
		if w.Code != http.StatusUnauthorized || strings.Contains(w.Body.String(), "--trusted-scrapers") != want {
			t.Errorf("%s: %d %s", target, w.Code, w.Body)
		}
	}
}

// reader allows subscriptions, and their streams to one token.
type reader struct{}

// Allow implements access.Policy.
func (reader) Allow(r *http.Request, op access.Operation, _ string) (access.Grant, error) {
	if op == access.Read && r.Header.Get("Authorization") != "Bearer reader" {
		return access.Grant{}, access.ErrDenied
	}
	return access.Grant{}, nil
}

// TestProxiedRequestsKeepTheirCredentials creates subscriptions through every node,
// most of which another node serves.
func TestProxiedRequestsKeepTheirCredentials(t *testing.T) {
	t.Parallel()
	servers := runTuned(t, func(_ int, s *Server) { s.access = reader{} }, trio(t, func() config.Config { return plain(t) })...)
	for i := range 12 {
		url := servers[i%3].url + fmt.Sprint("__ds/subscriptions/s", i)
		for _, token := range []string{"other", "reader"} {
			body := strings.NewReader(`{"type":"pull-wake","streams":["a"],"wake_stream":"w"}`)
			r, err := http.NewRequestWithContext(t.Context(), http.MethodPut, url, body)
			if err != nil {
				t.Fatal(err)
			}
			r.Header.Set("Authorization", "Bearer "+token)
			answer, err := wire.Send(r)
			if err != nil {
				t.Fatal(err)
			}
			if allowed := token == "reader"; answer.OK() != allowed || !allowed && answer.Status != http.StatusForbidden {
				t.Errorf("%s as %s: %v", url, token, answer)
			}
		}
	}
}
