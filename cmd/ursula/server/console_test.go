package server

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"ursula/cmd/ursula/config"
)

func TestTheConsoleShowsAStandaloneNode(t *testing.T) {
	t.Parallel()
	k := plain(t)
	k.Console = config.ConsolePublic
	s := run(t, k)[0]
	if r, err := http.DefaultClient.Do(newRequest(t, http.MethodPut, s.url+"first/of%20all")); err != nil || r.StatusCode != http.StatusCreated {
		t.Fatal(r, err)
	}
	for path, want := range map[string]string{
		"":                              ">first/of all</a>",
		"servers":                       "Healthy",
		"data/v1/stream/first/of%20all": "",
	} {
		w := httptest.NewRecorder()
		s.admin.Handler.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "http://127.0.0.1/console/"+path, nil))
		if w.Code != http.StatusOK || !strings.Contains(w.Body.String(), want) {
			t.Errorf("admin port, %q: %d %s", path, w.Code, w.Body)
		}
	}
	w := httptest.NewRecorder()
	s.admin.Handler.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "http://rebound.test/console/", nil))
	if w.Code != http.StatusForbidden {
		t.Errorf("another host name: %d", w.Code)
	}
	for path, want := range map[string]int{"": http.StatusOK, "servers": http.StatusForbidden} {
		r, err := http.Get(strings.Replace(s.url, "/v1/stream/", "/console/"+path, 1))
		if err != nil {
			t.Fatal(err)
		}
		_, _ = io.Copy(io.Discard, r.Body)
		_ = r.Body.Close()
		if r.StatusCode != want {
			t.Errorf("public port, %q: %d, want %d", path, r.StatusCode, want)
		}
	}
}

// An edge asks its nodes what the cluster does.
func TestTheConsoleOfAnEdge(t *testing.T) {
	t.Parallel()
	s := edgeOfOne(t, plain(t))
	for _, path := range []string{"", "servers"} {
		await(t, func() (bool, string) { // its node has just begun to look at itself
			w := httptest.NewRecorder()
			s.admin.Handler.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "http://127.0.0.1/console/"+path, nil))
			return w.Code == http.StatusOK && (path == "" || strings.Contains(w.Body.String(), "Healthy")), w.Body.String()
		})
	}
}

func newRequest(t *testing.T, method, url string) *http.Request {
	r, err := http.NewRequestWithContext(t.Context(), method, url, http.NoBody)
	if err != nil {
		t.Fatal(err)
	}
	return r
}
