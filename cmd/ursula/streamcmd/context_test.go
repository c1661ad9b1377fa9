package streamcmd

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"ursula/cmd/ursula/contexts"
	"ursula/core/client"
)

func TestContextsAreOverriddenPartByPart(t *testing.T) {
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	t.Setenv("HOME", t.TempDir())
	t.Setenv("URSULA_TOKEN", "")
	requests := make(chan string, 2)
	record := func(w http.ResponseWriter, r *http.Request) {
		requests <- r.URL.Path + " " + r.Header.Get("Authorization")
		w.WriteHeader(http.StatusNoContent)
	}
	other := httptest.NewServer(http.HandlerFunc(record))
	defer other.Close()
	saved := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/docs/moved":
			http.Redirect(w, r, other.URL+r.URL.Path, http.StatusTemporaryRedirect)
		case "/docs/found":
			http.Redirect(w, r, "/docs/a", http.StatusFound)
		default:
			record(w, r)
		}
	}))
	defer saved.Close()
	set := contexts.New()
	set.SetArgs([]string{"set", "c", "--server", saved.URL, "--bucket", "docs", "--token", "T"})
	if err := set.Execute(); err != nil {
		t.Fatal(err)
	}
	for args, want := range map[string]string{
		"a": "/docs/a Bearer T", "a --server " + saved.URL: "/docs/a Bearer T", "a --server " + other.URL: "/docs/a ",
		"a --bucket v1": "/v1/stream/a Bearer T", "moved": "/docs/moved ",
	} {
		do(t, "", strings.Fields("delete --context c "+args)...)
		if got := <-requests; got != want {
			t.Errorf("delete %s sent %q, want %q", args, got, want)
		}
	}
	_, err := runCommand(t.Context(), nil, io.Discard, "delete", "--context", "c", "found")
	if refused, ok := errors.AsType[*client.Error](err); !ok || refused.Status != http.StatusFound {
		t.Errorf("a delete that a redirect turns into a read: %v", err)
	}
}
