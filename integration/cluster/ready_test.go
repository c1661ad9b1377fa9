package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"ursula/integration/lib/harness"
)

// TestAStartSaysWhatItWaitsFor starts one node of three again, which gets nowhere alone.
// Both who probes it and who reads its log are told.
func TestAStartSaysWhatItWaitsFor(t *testing.T) {
	harness.Parallel(t)
	c := Start(t, Config{Args: smallFlags()})
	for _, node := range c.Nodes() {
		node.Kill()
	}
	alone := c.Node(2)
	alone.Relaunch()
	const step = "waiting for a majority of the voters of group 0: 1, 2, 3"
	harness.Await(t, func(ctx context.Context) error {
		if err := health(ctx, alone, "/readyz", 503, "not ready: it is starting: "+step); err != nil {
			return err
		}
		if !strings.Contains(alone.LastOutput(), step) {
			return errors.New("the log does not say it")
		}
		return nil
	})
	requireHealth(t, "/healthz", 200, "ok", alone)
	c.Recover()
	requireHealth(t, "/readyz", 200, "ready", c.Nodes()...)
}

func requireHealth(t *testing.T, path string, status int, says string, nodes ...*Node) {
	t.Helper()
	for _, node := range nodes {
		if err := health(t.Context(), node, path, status, says); err != nil {
			t.Fatal(err)
		}
	}
}

// health wants a node's answer on its admin port to be this one.
func health(ctx context.Context, node *Node, path string, status int, says string) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, node.AdminURL()+path, nil)
	if err != nil {
		return err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode != status || !strings.HasPrefix(string(body), says) {
		return fmt.Errorf("node %d: %s is %d %q (%v), want %d %q", node.ID, path, response.StatusCode, body, err, status, says)
	}
	return nil
}
