package manual

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"ursula/integration/harness"
)

// TestGoProgramOutsideTheCheckout follows docs/use/go.md in a temporary directory, with only the module cache.
func TestGoProgramOutsideTheCheckout(t *testing.T) {
	harness.ParallelBusy(t)
	server, parent := harness.Start(t, harness.Config{}), t.TempDir()
	dir := filepath.Join(parent, "hello")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(harness.Path(t), filepath.Join(parent, "ursula")); err != nil {
		t.Fatal(err)
	}
	shell := func(script string) string {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), "bash", "-euc", strings.ReplaceAll(script, "http://127.0.0.1:4437", server.URL()))
		cmd.Dir, cmd.Stderr = dir, t.Output()
		cmd.Env = append(cmd.Environ(), "GOPROXY=off", "GOSUMDB=off", "GOWORK=off", "URSULA_TOKEN=")
		output, err := cmd.Output()
		if err != nil {
			t.Fatalf("%s: %v", script, err)
		}
		return string(output)
	}

	var script, output, shown string
	for _, block := range Read(t, "docs/use/go.md").Blocks {
		switch block.Language {
		case "go":
			if err := os.WriteFile(filepath.Join(dir, "main.go"), []byte(block.Text), 0o600); err != nil {
				t.Fatal(err)
			}
		case "sh":
			script, output = block.Text, shell(block.Text)
		case "text":
			shown = block.Text
		default:
			t.Fatalf("docs/use/go.md:%d: this test cannot run a block of %q", block.Line, block.Language)
		}
	}
	if again := shell(script); shown == "" || output != shown || again != shown {
		t.Errorf("the program printed %q and then %q; the page shows %q", output, again, shown)
	}

	linked := strings.Fields(shell(`go list -deps -f '{{with .Module}}{{.Path}}{{end}}' . ursula/core/client/clienttest | sort -u`))
	if want := []string{"example.com/hello", "github.com/go-jose/go-jose/v4", "ursula"}; !slices.Equal(linked, want) {
		t.Errorf("the program links %v; the page says %v", linked, want)
	}
	if replaced := shell(`go -C ../ursula mod edit -print | sed -n /^replace/p`); replaced != "" {
		t.Errorf("importers do not inherit this from go.mod: %s", replaced)
	}
	if version := strings.TrimSpace(shell(`go list -m -f '{{.GoVersion}}' ursula`)); !strings.Contains(Read(t, "docs/use/go.md").Prose, "Go "+version+" ") {
		t.Errorf("the page does not ask for Go %s", version)
	}
	// The build must not need the checkout now.
	shell(`go mod vendor && rm ../ursula && go list -deps .`)
}
