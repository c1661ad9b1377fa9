package client

import (
	"testing"

	"ursula/integration/lib/credentials"
	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
	"ursula/integration/lib/vitest"
)

// TestConsole uses the console of both ports in Chromium, as somebody with a token.
func TestConsole(t *testing.T) {
	testtier.In(t, testtier.Browsers)
	harness.ParallelBrowser(t)
	path, c := chromium(t), credentials.New(t)
	server := harness.Start(t, harness.Config{Args: c.Flags()})
	report := vitest.Run(t, ".", []string{"console.test.js"},
		harness.URLVar+"="+server.URL(), "URSULA_TEST_PROXY_URL="+server.URL(), "URSULA_TEST_CONTROL_URL="+server.URL(),
		"URSULA_TEST_ADMIN_URL="+server.AdminURL(), "URSULA_TEST_TOKEN="+c.Token, chromiumVar+"="+path)
	if err := report.Verdict(11); err != nil {
		t.Fatal(err)
	}
}
