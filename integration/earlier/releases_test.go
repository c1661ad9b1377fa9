package earlier

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"ursula/integration/lib/harness"
)

// The manual, the archives and the tests know the same releases.
func TestReleasesAreListed(t *testing.T) {
	manual, err := os.ReadFile(harness.Path(t, "docs/reference/compatibility.md"))
	if err != nil {
		t.Fatal(err)
	}
	releases := harness.Releases()
	var rows string
	for _, r := range releases {
		rows += fmt.Sprintf("| %s | `%.7s` | %d |\n", r.Name, r.Commit, r.FeatureVersion)
	}
	if !strings.Contains(string(manual), "---|\n"+rows+"\n") {
		t.Errorf("the table of releases in compatibility.md is not\n%s", rows)
	}
	for _, r := range releases[1:] { // the first is in testdata/migrated
		if !slices.Contains(archives(t), r.Commit[:7]) {
			t.Errorf("release %s has no archive", r.Name)
		}
	}
	if last := releases[len(releases)-1]; last.Commit != harness.LastRelease {
		t.Errorf("LastRelease is not %s", last.Name)
	}
}
