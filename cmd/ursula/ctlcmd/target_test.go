package ctlcmd

import (
	"bytes"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"ursula/cmd/ursula/confirm/confirmtest"
	"ursula/control/rollout"
	"ursula/core/storage/vfs"
)

// counting starts a server that refuses every request, and counts them.
func counting(t *testing.T) (url string, requests *atomic.Int32) {
	requests = new(atomic.Int32)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requests.Add(1)
		w.WriteHeader(http.StatusBadRequest)
	}))
	t.Cleanup(server.Close)
	return server.URL, requests
}

func onTerminal(t *testing.T, typed, args string) (stderr string, _ error) {
	var out bytes.Buffer
	cmd := New()
	cmd.SilenceUsage = true
	cmd.SetArgs(strings.Fields(args))
	cmd.SetIn(confirmtest.Terminal(t, typed))
	cmd.SetErr(&out)
	err := cmd.ExecuteContext(t.Context())
	return out.String(), err
}

func planFor(t *testing.T, url string) string {
	path := filepath.Join(t.TempDir(), "rollout.json")
	file, err := rollout.Open(vfs.OS{}, path)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	if err := file.Save(rollout.New([]rollout.Node{{ID: "1", Admin: url}}, "")); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestDestructiveCommandsNameTheirTargetAndAsk(t *testing.T) {
	for args, object := range map[string]string{
		"bucket purge docs --server":                   "bucket docs",
		"bucket set docs keep_days=1 --server":         "keep_days=1",
		"backup delete monday --admin":                 "backup monday",
		"cluster remove 2 --admin":                     "node 2",
		"cluster replace 2=h:1 --admin":                "node 2",
		"rollout run --timeout 1s --file PLAN --admin": "1 at",
	} {
		// Each command gets its own server, because a request that an earlier one gave up on may
		// arrive late.
		url, requests := counting(t)
		args = strings.Replace(args, "PLAN", planFor(t, url), 1) + " " + url
		out, err := onTerminal(t, "n\n", args)
		if err == nil || requests.Load() > 0 || !strings.Contains(out, object) || !strings.Contains(out, url) || !strings.Contains(out, "[y/N]") {
			t.Errorf("%s, declined: %d requests, %v\n%s", args, requests.Load(), err, out)
		}
		for typed, flag := range map[string]string{"y\n": "", "n\n": " --yes"} {
			requests.Store(0)
			if out, _ := onTerminal(t, typed, args+flag); requests.Load() == 0 {
				t.Errorf("%s%s sent no request\n%s", args, flag, out)
			}
		}
	}
}

// The answer "n" keeps a command that fails this test away from the default address.
func TestAdminFlagIsNotIgnored(t *testing.T) {
	other, requests := counting(t)
	for args, want := range map[string]string{
		"bucket purge docs":                                  "name it with --server",
		"bucket set docs keep_days=1":                        "name it with --server",
		"rollout run --file " + planFor(t, other+"/another"): "is not a plan for",
	} {
		if out, err := onTerminal(t, "n\n", args+" --admin "+other); err == nil || !strings.Contains(err.Error(), want) || requests.Load() > 0 {
			t.Errorf("%s: %v\n%s", args, err, out)
		}
	}
	server, served := counting(t)
	out, _ := onTerminal(t, "y\n", "bucket purge docs --secret-file "+os.DevNull+" --admin "+other+" --server "+server)
	if !strings.Contains(out, "--admin has no effect") || requests.Load() > 0 || served.Load() == 0 {
		t.Errorf("with both flags: %d requests to --admin, %d to --server\n%s", requests.Load(), served.Load(), out)
	}
}
