package harness

import (
	"flag"
	"fmt"
	"os"
	"regexp"
	"testing"
)

var rewrite = flag.Bool("rewrite", false, "regenerate the table of releases in the manual")

func TestDocumentListsTheReleases(t *testing.T) {
	path := Path(t, "docs/reference/compatibility.md")
	page, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	want := "| release | commit | feature version |\n|---|---|---|\n"
	for _, r := range Releases() {
		want += fmt.Sprintf("| %s | `%.7s` | %d |\n", r.Name, r.Commit, r.FeatureVersion)
	}
	table := regexp.MustCompile(`(?m)^\| release \| commit \|.*\n(\|.*\n)*`)
	switch got := table.Find(page); {
	case got == nil:
		t.Fatalf("%s has no table of releases", path)
	case *rewrite:
		if err := os.WriteFile(path, table.ReplaceAllLiteral(page, []byte(want)), 0o644); err != nil {
			t.Fatal(err)
		}
	case string(got) != want:
		t.Errorf("%s is stale: run `make docs`. Its table of releases should be\n%s", path, want)
	}
}

func TestARevisionIsAReleaseOrACommit(t *testing.T) {
	const third = "fb655188e088bc36d3e8fea1054bfa686005e74f"
	for _, revision := range []string{"0.3", third} {
		if got := Commit(revision); got != third {
			t.Errorf("the commit of %s is %s, want %s", revision, got, third)
		}
	}
}
