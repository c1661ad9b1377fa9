package server

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"ursula/cmd/ursula/config"
	"ursula/integration/lib/wire"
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

// Members and edges ask the member that has served an append for its history.
func TestTheConsolePlotsTheAppendsOfOtherServers(t *testing.T) {
	t.Parallel()
	nodes := run(t, trio(t, func() config.Config { return plain(t) })...)
	edge := run(t, edgeOf(nodes))[0]
	for _, s := range []running{nodes[1], edge} {
		await(t, func() (bool, string) {
			reply, err := clientOf(s).Create(t.Context(), "plotted", nil, wire.Type("text/plain"))
			if err == nil && reply.OK() {
				reply, err = clientOf(s).Append(t.Context(), "plotted", []byte("a"), wire.Type("text/plain"))
			}
			return err == nil && reply.OK(), fmt.Sprint(reply, err)
		})
	}
	for s, wanted := range map[*Server][]string{
		nodes[0].Server: {"Node 2</h3><figure"},
		edge.Server:     {"Node 2</h3><figure", "This edge</h3><figure"},
	} {
		for _, want := range append(wanted, `Node 1</h3><p class="muted">No appends`) {
			await(t, func() (bool, string) {
				w := httptest.NewRecorder()
				s.admin.Handler.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "http://127.0.0.1/console/servers", nil))
				return strings.Contains(w.Body.String(), want), "no " + want + " in " + w.Body.String()
			})
		}
	}
}

func newRequest(t *testing.T, method, url string) *http.Request {
	r, err := http.NewRequestWithContext(t.Context(), method, url, http.NoBody)
	if err != nil {
		t.Fatal(err)
	}
	return r
}
