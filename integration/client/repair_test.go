package client

import (
	"bytes"
	"os"
	"testing"

	"ursula/integration/harness"
)

func TestTheRepairIsTheManuals(t *testing.T) {
	tested, err := os.ReadFile("repair.js")
	if err != nil {
		t.Fatal(err)
	}
	page, err := os.ReadFile(harness.Path(t, "docs", "use", "applications.md"))
	if _, recipe, found := bytes.Cut(tested, []byte("\n\n")); err != nil || !found || !bytes.Contains(page, recipe) {
		t.Errorf("applications.md lacks the function of repair.js: %v", err)
	}
}
