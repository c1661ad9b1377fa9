package server

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"ursula/core/httpapi/access/tokenfile"
)

func TestAServerWithoutTheIssuersKeysSaysSo(t *testing.T) {
	t.Parallel()
	i, c := newIssuer(t), plain(t)
	backend, hash := tokenfile.New()
	c.Access = i.settings(write(t, "policy", `allow = [{subject = "*", may = ["create", "administer"], streams = ["**"]}]`))
	c.Access.Tokens = write(t, "tokens", "[[token]]\nsubject = 'backend'\nsha256 = '"+hash+"'")
	c.Access.Issuer += "/"
	s, token := run(t, c)[0], i.token(t, "ann")
	admin := httptest.NewServer(s.admin.Handler)
	defer admin.Close()
	const cause = "the server has no keys of the issuer: the discovery document names the issuer"
	for _, url := range []string{s.url + "a", s.url + "__ds/subscriptions/a", admin.URL + "/metrics"} {
		response := ask(t, http.DefaultClient, http.MethodGet, url, "", "Authorization", "Bearer "+token)
		if body := text(t, response); response.StatusCode != http.StatusServiceUnavailable || response.Header.Get("Retry-After") == "" ||
			!strings.Contains(body, cause) || !strings.Contains(body, "issuer-unavailable") {
			t.Errorf("%s: %s, %v: %s", url, response.Status, response.Header, body)
		}
	}
	for _, row := range []struct {
		method, url string
		status      int
		body        string
	}{
		{http.MethodPut, s.url + "a", http.StatusCreated, ""},
		{http.MethodGet, admin.URL + "/readyz", http.StatusOK, "ready, but " + cause},
		{http.MethodGet, admin.URL + "/metrics", http.StatusOK, "\nursula_issuer_keys_missing 1\n"},
	} {
		response := ask(t, http.DefaultClient, row.method, row.url, "", "Authorization", "Bearer "+backend)
		if body := text(t, response); response.StatusCode != row.status || !strings.Contains(body, row.body) {
			t.Errorf("%s with a file token: %s, want %d with %q: %.200s", row.url, response.Status, row.status, row.body, body)
		}
	}
}

func TestWithdrawingAKeyEndsItsLiveReads(t *testing.T) {
	t.Parallel()
	i, c := newIssuer(t), plain(t)
	var withdrawn atomic.Bool
	keys := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if withdrawn.Load() {
			_, _ = io.WriteString(w, `{"keys": []}`)
		} else {
			i.Config.Handler.ServeHTTP(w, r)
		}
	}))
	t.Cleanup(keys.Close)
	c.Access = i.settings("")
	c.Access.KeysURL, c.Access.KeysRefresh = keys.URL+"/keys", 50*time.Millisecond
	c.SSERotate = time.Hour
	s, bearer := run(t, c)[0], "Bearer "+i.token(t, "ann")
	ask(t, http.DefaultClient, http.MethodPut, s.url+"a", "hello", "Authorization", bearer)
	live := ask(t, http.DefaultClient, http.MethodGet, s.url+"a?offset=-1&live=sse", "", "Authorization", bearer)
	if live.StatusCode != http.StatusOK {
		t.Fatalf("%s: %s", live.Status, text(t, live))
	}
	withdrawn.Store(true)
	_, _ = io.Copy(io.Discard, live.Body) // until the server ends it
	if again := ask(t, http.DefaultClient, http.MethodGet, s.url+"a", "", "Authorization", bearer); again.StatusCode != http.StatusUnauthorized {
		t.Errorf("after the live read has ended: %s: %s", again.Status, text(t, again))
	}
}
