package client

import (
	"net/http"
	"os"
	"os/exec"
	"slices"
	"testing"

	"ursula/integration/lib/credentials"
	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
)

// subscriberPolicy also grants the subscriptions of buckets, which the shared credentials lack.
const subscriberPolicy = `
[[allow]]
subject       = "suite"
may           = ["read", "append", "create", "delete"]
streams       = ["**"]
subscriptions = ["*"]

[[allow]]
subject              = "suite"
may                  = ["read", "append", "create", "delete", "manage"]
bucket               = "*"
streams              = ["**"]
bucket-subscriptions = ["*"]
`

// TestSDKSubscriptions runs the SDK's worker and webhook receiver against a single node, so that
// each kill is an outage.
func TestSDKSubscriptions(t *testing.T) {
	harness.ParallelBusy(t)
	project := installPacked(t, "")
	t.Run("worker", func(t *testing.T) {
		testtier.In(t, testtier.Clients)
		runSubscribers(t, project, "worker.js")
	})
	t.Run("manual of workers", func(t *testing.T) { runSubscribers(t, project, "worker-manual.js") })
	t.Run("shared cases of workers", func(t *testing.T) {
		driver := exec.CommandContext(t.Context(), "node", "worker-driver.js")
		driver.Dir = project
		runWorkerCases(t, driver)
	})
	t.Run("worker model", func(t *testing.T) {
		testtier.In(t, testtier.Clients)
		runSubscribers(t, project, "worker-model.js", modelSeeds(t, 0, 8, 80))
	})
	t.Run("webhook", func(t *testing.T) { runSubscribers(t, project, "webhook.js") })
}

// runSubscribers runs a suite against a new server, which the suite may restart.
func runSubscribers(t *testing.T, project, file string, env ...string) {
	c := credentials.New(t)
	args := append(c.Flags(), "--allow-loopback-webhooks")
	if err := os.WriteFile(args[slices.Index(args, "--policy")+1], []byte(subscriberPolicy), 0o600); err != nil {
		t.Fatal(err)
	}
	server := harness.Start(t, harness.Config{Args: args})
	control := serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := server.Revive(r.Context()); err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
		}
	}))
	runSuite(t, project, append(env, harness.URLVar+"="+server.URL(), "URSULA_TEST_TOKEN="+c.Token, "URSULA_TEST_CONTROL_URL="+control), file)
}
