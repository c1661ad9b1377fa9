package client

import (
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
	"ursula/integration/lib/vitest"
)

// TestAgentExample takes the backend of docs/examples/agent through deploys, crashes, stops and
// retries.
func TestAgentExample(t *testing.T) {
	testtier.In(t, testtier.Clients)
	const tests = 22
	harness.Parallel(t)
	server := harness.Start(t, harness.Config{})
	report := vitest.Run(t, ".", []string{"agent-example.test.js", "--config=examples.config.js", "--maxConcurrency=15"}, harness.URLVar+"="+server.URL())
	if err := report.Verdict(tests); err != nil {
		t.Fatal(err)
	}
}
