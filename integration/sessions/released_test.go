package sessions

import (
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"ursula/integration/lib/archive"
	"ursula/integration/lib/harness"
)

var made = flag.String("make", "", "`commit` of the release of which to make an archive")

// TestWhatReleasesHaveStoredIsContinued reads and extends the sessions and chats that the clients
// of releases have written. Each archive is a data directory, because summaries and trims name
// offsets, which another stream would refuse.
func TestWhatReleasesHaveStoredIsContinued(t *testing.T) {
	archives, err := filepath.Glob("testdata/*.tar.gz")
	if err != nil || len(archives) == 0 {
		t.Fatalf("no archives: %v", err)
	}
	for _, path := range archives {
		commit := strings.TrimSuffix(filepath.Base(path), ".tar.gz")
		t.Run(commit, func(t *testing.T) {
			harness.Parallel(t)
			dir := t.TempDir()
			if err := archive.Unpack(path, dir); err != nil {
				t.Fatal(err)
			}
			url := "URSULA_URL=" + harness.Start(t, harness.Config{Dir: dir}).URL()
			project := nodeProject(t, ".")
			runNode(t, project, "released-chats", url)
			runNode(t, project, "released-claude", url)
			if commit != "90f6bb6" { // 0.9 stored no lists or files
				runNode(t, project, "released-lists", url)
			}
			runPython(t, nil, []string{url, "URSULA_TEST_ARCHIVE=" + commit}, "-m", "released", "check")
		})
	}
}

// TestMake writes an archive with the server, the SDK and the Python package of a release, if it is
// told to. Archives are never regenerated.
func TestMake(t *testing.T) {
	if *made == "" {
		t.Skip("needs -make")
	}
	source := harness.Source(t, *made)
	project := nodeProject(t, ".")
	replaceSDK(t, project, filepath.Join(source, "edge", "sdk"))
	server := harness.Start(t, harness.Config{Binary: harness.Release(t, *made), Args: []string{"--groups", "1", "--segment-bytes", "1MiB"}})
	url := "URSULA_URL=" + server.URL()
	for _, suite := range []string{"released-chats", "released-claude", "released-lists"} {
		runNode(t, project, suite, url, "URSULA_TEST_PHASE=write")
	}
	runPython(t, []string{filepath.Join(source, "edge", "python", "src")}, []string{url}, "-m", "released", "write")
	server.Kill()
	if err := archive.Pack(filepath.Join("testdata", (*made)[:7]+".tar.gz"), server.Dir()); err != nil {
		t.Fatal(err)
	}
}

// replaceSDK compiles the source of an SDK into a project of nodeProject.
func replaceSDK(t *testing.T, project, source string) {
	t.Helper()
	dist := filepath.Join(project, "node_modules", "@ursula", "sdk", "dist")
	if err := os.RemoveAll(dist); err != nil {
		t.Fatal(err)
	}
	tsc := harness.Path(t, "edge", "sdk", "node_modules", ".bin", "tsc")
	output, err := exec.CommandContext(t.Context(), tsc, "--project", source, "--noCheck", "--outDir", dist).CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, output)
	}
}
