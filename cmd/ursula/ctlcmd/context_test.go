package ctlcmd

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"ursula/cmd/ursula/contexts"
	"ursula/control/rollout"
	"ursula/core/storage/vfs"
)

func quietly(t *testing.T, args string) error {
	cmd := New()
	cmd.SetArgs(strings.Fields(args))
	cmd.SetOut(io.Discard)
	cmd.SetErr(io.Discard)
	return cmd.ExecuteContext(t.Context())
}

func TestASavedSecretGoesOnlyToSavedAddresses(t *testing.T) {
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	t.Setenv("HOME", t.TempDir())
	t.Setenv(secretVar, "")
	var got atomic.Value
	record := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		got.Store(r.Header.Get("Authorization"))
		w.WriteHeader(http.StatusBadRequest)
	})
	saved, other := httptest.NewServer(record), httptest.NewServer(record)
	moved := httptest.NewServer(http.RedirectHandler(other.URL, http.StatusTemporaryRedirect))
	defer saved.Close()
	defer other.Close()
	defer moved.Close()
	secret, set := filepath.Join(t.TempDir(), "secret"), contexts.New()
	set.SetArgs([]string{"set", "c", "--server", saved.URL, "--admin", saved.URL + "," + moved.URL, "--secret-file", secret})
	if err := errors.Join(os.WriteFile(secret, []byte("S"), 0o600), set.Execute()); err != nil {
		t.Fatal(err)
	}
	for args, want := range map[string]string{
		"cluster drain 1":                                                   "Bearer S",
		"cluster drain 1 --admin " + saved.URL:                              "Bearer S",
		"cluster drain 1 --admin " + other.URL:                              "",
		"cluster drain 1 --admin " + moved.URL:                              "",
		"cluster drain 1 --admin " + other.URL + " --secret-file " + secret: "Bearer S",
		"rollout status --file " + planFor(t, saved.URL):                    "Bearer S",
		"rollout status --file " + planFor(t, other.URL):                    "",
	} {
		got.Store("no request")
		if err := quietly(t, args+" --context c"); got.Load() != want {
			t.Errorf("%s sent %q, want %q; %v", args, got.Load(), want, err)
		}
	}
}

func TestARedirectedChangeIsNoSuccess(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet {
			http.Redirect(w, r, "/", http.StatusMovedPermanently)
		}
	}))
	defer server.Close()
	if err := quietly(t, "cluster transfer 0 1 --admin "+server.URL); err == nil || !strings.Contains(err.Error(), "redirect") {
		t.Error(err)
	}
}

func TestAPlanFillsAnEmptyFileBehindALink(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, `{"node":"1","members":[{"id":"1"}]}`)
	}))
	defer server.Close()
	file, link := filepath.Join(t.TempDir(), "plan"), filepath.Join(t.TempDir(), "link")
	if err := errors.Join(os.WriteFile(file, nil, 0o644), os.Symlink(file, link)); err != nil {
		t.Fatal(err)
	}
	if err := quietly(t, "rollout plan --file "+link+" --admin "+strings.Replace(server.URL, "//", "//ann:password@", 1)); err != nil {
		t.Fatal(err)
	}
	plan, err := rollout.Read(vfs.OS{}, file)
	if info, _ := os.Stat(file); err != nil || len(plan.Nodes) != 1 || info.Mode() != 0o600 {
		t.Errorf("%+v, mode %v, %v", plan, info.Mode(), err)
	}
}
