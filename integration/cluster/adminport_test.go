package cluster

import (
	"context"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"testing"

	"ursula/integration/lib/harness"
)

// requireGuardedAdminPort tries what a web page, a rebound name and a shell without
// the secret could try. The cluster has to stay as it is.
func requireGuardedAdminPort(t *testing.T, node *Node) {
	t.Helper()
	for name, c := range map[string]struct {
		path, host, site string
		status           int
	}{
		"a page stops the node":      {"/v1/node/stop", "", "cross-site", http.StatusForbidden},
		"a rebound name":             {"/v1/node/stop", "evil.example", "same-origin", http.StatusForbidden},
		"a shell without the secret": {"/v1/node/stop", "", "", http.StatusUnauthorized},
	} {
		if status := postAdmin(t, node, c.path, c.host, c.site); status != c.status {
			t.Errorf("%s: status %d, want %d", name, status, c.status)
		}
	}
	stranger := exec.CommandContext(t.Context(), os.Getenv(harness.BinaryVar), "ctl", "cluster", "add", "9=127.0.0.9:5437",
		"--admin", node.AdminURL(), "--secret-file", os.DevNull, "--no-wait")
	if out, err := stranger.CombinedOutput(); err == nil || !strings.Contains(string(out), "admin secret") {
		t.Errorf("a node is added without the secret: %v\n%s", err, out)
	}
	if s, err := node.Status(t.Context()); err != nil || len(s.Members) != 1 {
		t.Errorf("after that: %v, %d members", err, len(s.Members))
	}
}

func postAdmin(t *testing.T, node *Node, path, host, site string) int {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), untilAnswered)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, node.AdminURL()+path, nil)
	if err != nil {
		t.Fatal(err)
	}
	r.Host = host
	if site != "" {
		r.Header.Set("Sec-Fetch-Site", site)
	}
	answer, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	answer.Body.Close()
	return answer.StatusCode
}
