package client

import (
	"testing"

	"ursula/integration/lib/credentials"
	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
)

// TestAssistantUI runs the real assistant-ui in Chromium, with the code of
// docs/use/ai-assistant-ui.md. Its packages are in the directory long.
func TestAssistantUI(t *testing.T) {
	testtier.LongOnly(t)
	harness.ParallelBrowser(t)
	c := credentials.New(t)
	_, env := behindProxy(t, harness.Start(t, harness.Config{Args: c.Flags()}).URL(), c)
	runSuite(t, installPacked(t, ""), append(env, chromiumVar+"="+chromium(t)), "assistant-ui.js")
}
