package client

import (
	"net"
	"os"
	"testing"

	"ursula/integration/lib/credentials"
	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
	"ursula/integration/lib/vitest"
)

// TestChatExample runs docs/examples/chat in Chromium, and kills its server and its backend.
func TestChatExample(t *testing.T) {
	testtier.In(t, testtier.Browsers)
	const tests = 17
	harness.ParallelBrowser(t)
	_, port, _ := net.SplitHostPort(harness.Address(t, "127.0.0.1"))
	report := vitest.Run(t, ".", []string{"chat-example.test.js", "--config=examples.config.js"}, chromiumVar+"="+chromium(t), "PORT="+port,
		"URSULA="+os.Getenv(harness.BinaryVar), "URSULA_LISTEN="+harness.Address(t, "127.0.0.1"), "URSULA_ADMIN_LISTEN=127.0.0.1:0")
	if err := report.Verdict(tests); err != nil {
		t.Fatal(err)
	}
}

// TestChatReplayCPU bounds the CPU time that a reload of a long answer costs a React page.
func TestChatReplayCPU(t *testing.T) {
	testtier.LongOnly(t)
	harness.ParallelBrowser(t)
	c := credentials.New(t)
	_, env := behindProxy(t, harness.Start(t, harness.Config{Args: c.Flags()}).URL(), c)
	env = append(env, chromiumVar+"="+chromium(t), "URSULA_TEST_SDK="+harness.Path(t, "edge", "sdk"))
	t.Log(runIn(t, installPacked(t, ""), env, "node", "chat-bench.js"))
}
