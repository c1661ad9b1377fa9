package client

import (
	"net"
	"os"
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
	"ursula/integration/lib/vitest"
)

// TestTextExample runs the editor of docs/examples/text in Chromium.
func TestTextExample(t *testing.T) {
	testtier.In(t, testtier.Browsers)
	const tests = 14
	harness.ParallelBrowser(t)
	_, port, _ := net.SplitHostPort(harness.Address(t, "127.0.0.1"))
	report := vitest.Run(t, ".", []string{"text-example.test.js", "--config=examples.config.js"}, chromiumVar+"="+chromium(t), "PORT="+port,
		"URSULA="+os.Getenv(harness.BinaryVar), "URSULA_LISTEN="+harness.Address(t, "127.0.0.1"), "URSULA_ADMIN_LISTEN=127.0.0.1:0")
	if err := report.Verdict(tests); err != nil {
		t.Fatal(err)
	}
}
