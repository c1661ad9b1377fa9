package client

import (
	"testing"

	"ursula/integration/lib/deployment"
	"ursula/integration/lib/harness"
	"ursula/integration/lib/vitest"
)

// TestFolds runs the official State clients against compacted streams.
func TestFolds(t *testing.T) {
	harness.Parallel(t)
	url := deployment.Standalone(t).URL()
	report := vitest.Run(t, ".", []string{"fold.test.js"}, harness.URLVar+"="+url, "URSULA_TEST_PROXY_URL="+url, "URSULA_TEST_CONTROL_URL="+url)
	if err := report.Verdict(1); err != nil {
		t.Fatal(err)
	}
}
