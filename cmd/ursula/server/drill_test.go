package server

import (
	"encoding/json"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"ursula/cmd/ursula/config"
	"ursula/cmd/ursula/storecmd"
	"ursula/cmd/ursula/streamcmd"
	"ursula/integration/lib/harness"
)

func TestADrillOfARestoredCopy(t *testing.T) {
	t.Parallel()
	const publicURL = "https://copy.example"
	var calledByCopy atomic.Bool
	hook := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var wake struct {
			Callback string `json:"callback_url"`
		}
		err := json.NewDecoder(r.Body).Decode(&wake)
		if err == nil && wake.Callback == publicURL+"/v1/stream/__ds/subscriptions/pay/callback" {
			calledByCopy.Store(true)
		}
		w.WriteHeader(http.StatusServiceUnavailable)
	}))
	t.Cleanup(hook.Close)
	execute := func(cmd *cobra.Command, want string, args ...string) {
		t.Helper()
		var out strings.Builder
		cmd.SetOut(&out)
		cmd.SetErr(&out)
		cmd.SetArgs(args)
		if err := cmd.ExecuteContext(t.Context()); err != nil || !strings.Contains(out.String(), want) {
			t.Fatalf("%v: %v; want %q in:\n%s", args, err, want, &out)
		}
	}
	put := func(url, body string, header http.Header) {
		t.Helper()
		request, err := http.NewRequestWithContext(t.Context(), http.MethodPut, url, strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		request.Header = header
		response, err := http.DefaultClient.Do(request)
		if err != nil {
			t.Fatal(err)
		}
		defer response.Body.Close()
		if text, _ := io.ReadAll(response.Body); response.StatusCode != http.StatusCreated {
			t.Fatalf("%s: %s: %s", url, response.Status, text)
		}
	}

	original, restored := plain(t), plain(t)
	for _, k := range []*config.Config{&original, &restored} {
		k.Cold.Store.URL, k.AllowLoopbackWebhooks = "dir:"+t.TempDir(), true
	}
	original.ClockOffset = -48 * time.Hour
	s := run(t, original)[0]
	put(s.url+"__ds/subscriptions/pay", `{"type":"webhook","pattern":"jobs/*","webhook":{"url":"`+hook.URL+`"}}`,
		http.Header{"Content-Type": {"application/json"}})
	put(s.url+"jobs/1", "pay", http.Header{})
	put(s.url+"old", "yesterday", http.Header{"Stream-Expires-At": {time.Now().Add(-24 * time.Hour).Format(time.RFC3339)}})
	s.end()
	execute(storecmd.NewRestore(), "1 subscriptions call the original's webhooks",
		"--from", original.Cold.Store.URL, "--to", restored.Cold.Store.URL, "--data", restored.Data, "--promote", "--dry-run")
	execute(storecmd.NewRestore(), "This is a drill",
		"--from", original.Cold.Store.URL, "--to", restored.Cold.Store.URL, "--data", restored.Data, "--drill")

	restored.PublicURL = publicURL
	servers := run(t, restored, plain(t))
	awaitStatus(t, servers[0], `"drill": true`, "this is a drill")
	for range 2 {
		execute(streamcmd.New(), "its copy expires never", "copy", servers[0].url+"old", servers[1].url+"old")
	}
	execute(streamcmd.New(), "yesterday", "read", servers[1].url+"old")
	servers[0].end()
	if calledByCopy.Load() {
		t.Fatal("the drill has called the webhook")
	}

	execute(storecmd.NewPromote(), "promoted", "--data", restored.Data)
	awaitStatus(t, run(t, restored)[0], `"warnings": []`)
	harness.Until(t, "the pending job is delivered with the new callback URL", calledByCopy.Load)
}

func TestAMemberRefusesTheDirectoryOfADrill(t *testing.T) {
	t.Parallel()
	alone, k := plain(t), trio(t, func() config.Config { return plain(t) })[0]
	alone.Drill, alone.Data = true, k.Data
	run(t, alone)[0].end()
	err := newTestServer(k, slog.New(slog.DiscardHandler)).run(t.Context(), io.Discard)
	if err == nil || !strings.Contains(err.Error(), "ursula ctl promote --data") {
		t.Errorf("got %v", err)
	}
}

func TestAMemberRefusesADrill(t *testing.T) {
	k := trio(t, func() config.Config { return plain(t) })[0]
	k.Drill = true
	if err := k.Validate(); err == nil || !strings.Contains(err.Error(), "drill: needs a standalone node") {
		t.Errorf("got %v", err)
	}
}
