package earlier

import (
	"slices"
	"testing"

	"ursula/integration/lib/harness"
)

func TestEveryReleaseHasAnArchive(t *testing.T) {
	for _, r := range harness.Releases()[1:] { // the first is in testdata/migrated
		if !slices.Contains(archives(t), r.Commit[:7]) {
			t.Errorf("release %s has no archive: add one as CONTRIBUTING.md describes", r.Name)
		}
	}
}
