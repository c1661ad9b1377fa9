package admin_test

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"ursula/control/admin"
	"ursula/control/admin/admintest"
	"ursula/core/httpapi/access"
)

func TestGuardRefusesWebPages(t *testing.T) {
	served := 0
	guarded := admin.Guard([]string{"node-1.internal"}, access.AllowAll{}, http.HandlerFunc(func(http.ResponseWriter, *http.Request) { served++ }))
	for name, c := range map[string]struct {
		method, host string
		headers      map[string]string
		passes       bool
	}{
		"a shell":                    {"POST", "127.0.0.1:4438", nil, true},
		"a shell by IPv6":            {"POST", "[::1]:4438", nil, true},
		"a name without a port":      {"GET", "LocalHost", nil, true},
		"a configured name":          {"POST", "node-1.internal:4438", nil, true},
		"a rebound name":             {"GET", "evil.example:4438", nil, false},
		"a name that ends alike":     {"GET", "x.localhost.evil.example", nil, false},
		"no host":                    {"GET", "", nil, false},
		"a page's form":              {"POST", "127.0.0.1:4438", map[string]string{"Sec-Fetch-Site": "cross-site"}, false},
		"a page of another port":     {"POST", "127.0.0.1:4438", map[string]string{"Sec-Fetch-Site": "same-site"}, false},
		"an old browser's form":      {"POST", "127.0.0.1:4438", map[string]string{"Origin": "https://evil.example"}, false},
		"a sandboxed page":           {"POST", "127.0.0.1:4438", map[string]string{"Origin": "null"}, false},
		"a page's image":             {"GET", "127.0.0.1:4438", map[string]string{"Sec-Fetch-Site": "cross-site", "Sec-Fetch-Mode": "no-cors"}, false},
		"a link in a wiki":           {"GET", "127.0.0.1:4438", map[string]string{"Sec-Fetch-Site": "cross-site", "Sec-Fetch-Mode": "navigate"}, true},
		"the address bar":            {"GET", "127.0.0.1:4438", map[string]string{"Sec-Fetch-Site": "none"}, true},
		"a page from the admin port": {"POST", "127.0.0.1:4438", map[string]string{"Sec-Fetch-Site": "same-origin"}, true},
	} {
		t.Run(name, func(t *testing.T) {
			r := httptest.NewRequest(c.method, "/v1/node/stop", nil)
			r.Host = c.host
			for key, value := range c.headers {
				r.Header.Set(key, value)
			}
			answer, before := httptest.NewRecorder(), served
			guarded.ServeHTTP(answer, r)
			if passed := served > before; passed != c.passes || !passed && answer.Code != http.StatusForbidden {
				t.Errorf("passes: %v, status %d", passed, answer.Code)
			}
		})
	}
}

func TestChangesNeedTheSecret(t *testing.T) {
	cluster := admintest.New(3, 6)
	known := ""
	server := httptest.NewServer(admin.New(cluster, admin.Options{
		Node: "1", Boot: "b1", Secret: func() string { return known }, Stop: func() { t.Error("the node was stopped") },
	}))
	defer server.Close()
	for _, c := range []struct {
		known, given string
		status       int
	}{{"", "", 503}, {"", "guess", 503}, {secret, "", 401}, {secret, "guess", 401}, {secret, secret + "x", 401}} {
		known = c.known
		stranger, err := admin.NewClient(c.given, server.URL)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := stranger.Status(t.Context()); err != nil {
			t.Errorf("%+v: status: %v", c, err)
		}
		for name, err := range map[string]error{
			"drain": second(stranger.Drain(t.Context(), "2")), "stop": stranger.Stop(t.Context(), "b1"),
			"transfer": stranger.Transfer(t.Context(), 0, "2"),
		} {
			wrong := c.known != "" && c.given != ""
			if status := statusOf(err); status != c.status || strings.Contains(err.Error(), "the secret is wrong") != wrong {
				t.Errorf("%+v: %s: %d, %v", c, name, status, err)
			}
		}
	}
	if got := members(cluster); got != "1:active 2:active 3:active" {
		t.Errorf("members are %s", got)
	}
}

func second(_ uint64, err error) error { return err }

func statusOf(err error) int {
	if problem, ok := errors.AsType[*admin.Problem](err); ok {
		return problem.Status
	}
	return 0
}
