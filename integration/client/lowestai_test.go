package client

import (
	"os"
	"strings"
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
)

// TestChatWithTheLowestAI runs chats with the oldest versions 6 and 7 of the package ai that the
// guide names.
func TestChatWithTheLowestAI(t *testing.T) {
	testtier.In(t, testtier.Clients)
	harness.ParallelBusy(t)
	suites := testtier.Scale([]string{"handler-source"},
		[]string{"handler-source", "handler-followers", "handler-overlaps", "handler-races", "tools"})
	runOnOneNode(t, installPacked(t, ""), "", suites, "URSULA_TEST_AI_SUFFIX=-lowest")
}

// TestSDKRequiresNoAI checks that the SDK declares no range of ai, with which npm would refuse to
// install the SDK beside an older version.
func TestSDKRequiresNoAI(t *testing.T) {
	sdk := readManifest(t, harness.Path(t, "edge", "sdk"))
	if accepted := sdk.Dependencies["ai"] + sdk.PeerDependencies["ai"]; accepted != "" {
		t.Errorf("the SDK requires ai %s", accepted)
	}
}

func TestGuideNamesTheLowestAI(t *testing.T) {
	guide, err := os.ReadFile(harness.Path(t, "docs", "use", "ai-chat.md"))
	if err != nil {
		t.Fatal(err)
	}
	for _, alias := range []string{"ai-lowest", "ai7-lowest"} {
		version := readManifest(t, harness.Path(t, "integration", "client", "node_modules", alias)).Version
		if !strings.Contains(string(guide), version) {
			t.Errorf("ai-chat.md does not name version %s of ai, the oldest that is tested", version)
		}
	}
}
