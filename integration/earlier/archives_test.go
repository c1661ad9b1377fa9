package earlier

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"ursula/integration/lib/archive"
	"ursula/integration/lib/harness"
)

// An archive's name is its path below testdata, without the suffix.
const (
	archiveSuffix = ".tar.gz"
	answersFile   = "answers.json"
)

func TestEveryReleaseHasItsArchives(t *testing.T) {
	for _, r := range harness.Releases() {
		// Release 0.1 had no object store, and 0.2 no migration.
		if r.Name != "0.1" && !slices.Contains(archivesIn("."), r.Commit[:7]) {
			t.Errorf("release %s has no archive: add one as CONTRIBUTING.md describes", r.Name)
		}
		if r.Name != "0.2" && !slices.Contains(archivesIn(migratedDir), r.Commit[:7]) {
			t.Errorf("release %s has no migrated directory", r.Name)
		}
		hasCluster := func(other harness.Released) bool {
			return other.FeatureVersion == r.FeatureVersion && slices.Contains(archivesIn(clustersDir), other.Name+"-disk")
		}
		if !slices.ContainsFunc(harness.Releases(), hasCluster) {
			t.Errorf("feature version %d has no cluster", r.FeatureVersion)
		}
	}
}

// archivesIn returns the names of the archives in a folder of testdata, without the folder.
func archivesIn(folder string) (names []string) {
	// The pattern is valid.
	paths, _ := filepath.Glob(filepath.Join("testdata", folder, "*"+archiveSuffix))
	for _, path := range paths {
		names = append(names, strings.TrimSuffix(filepath.Base(path), archiveSuffix))
	}
	return names
}

// unpack returns a temporary directory with the files of an archive.
func unpack(t *testing.T, name string) string {
	t.Helper()
	dir := t.TempDir()
	if err := archive.Unpack(filepath.Join("testdata", name+archiveSuffix), dir); err != nil {
		t.Fatal(err)
	}
	return dir
}

func pack(t *testing.T, name, dir string) {
	t.Helper()
	if err := archive.Pack(filepath.Join("testdata", name+archiveSuffix), dir); err != nil {
		t.Fatal(err)
	}
}

// save writes answers for load.
func save(t *testing.T, path string, answers []answer) {
	t.Helper()
	content, err := json.MarshalIndent(answers, "", "\t")
	if err := errors.Join(err, os.WriteFile(path, content, 0o600)); err != nil {
		t.Fatal(err)
	}
}

func copyDir(t *testing.T, from, to string) string {
	t.Helper()
	if err := os.CopyFS(to, os.DirFS(from)); err != nil {
		t.Fatal(err)
	}
	return to
}
