package earlier

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
	"ursula/integration/lib/wire"
)

// An outdated release does not know the feature version of this build. It must say so, and neither
// call the data damaged nor go on without a part of it.
func TestReleasesRefuseUpgradedData(t *testing.T) {
	testtier.In(t, testtier.Releases)
	t.Parallel()
	for _, release := range harness.Outdated(harness.ReleasesFrom(5)) {
		t.Run(release.Name, func(t *testing.T) { refuseUpgradedData(t, harness.Release(t, release.Commit)) })
	}
}

func refuseUpgradedData(t *testing.T, release string) {
	harness.Parallel(t)
	store := "dir:" + t.TempDir()
	server := harness.Start(t, harness.Config{Binary: release, Args: []string{"--groups", "2", "--cold", store}})
	backUp := func(name string) {
		harness.Command(t, nil, "ctl", "backup", "create", name, "--admin", server.AdminURL(), "--secret-file", server.AdminSecret())
	}
	w := writer{t, wire.New(server.URL()), "jobs/"}
	w.subscribe()
	w.awaitLink(w.subscription(), "work/1")
	backUp("before")
	server.Kill()
	server.WithBinary(os.Getenv(harness.BinaryVar)).Restart()
	w.claim(w.subscription())
	backUp("after")
	server.Kill()

	identity := func() []byte {
		content, err := os.ReadFile(filepath.Join(server.Dir(), "node.json"))
		if err != nil {
			t.Fatal(err)
		}
		return content
	}
	upgraded := identity()
	server.WithBinary(release).Relaunch()
	if status := server.Wait(t.Context()); status == 0 || !strings.Contains(server.LastOutput(), "node.json has version 11") || !bytes.Equal(identity(), upgraded) {
		t.Errorf("on the data directory: exit status %d\n%s\n%s", status, server.LastOutput(), identity())
	}
	restore := func(from string, args ...string) []string {
		return append([]string{"ctl", "restore", "--from", from, "--data", filepath.Join(t.TempDir(), "data"), "--to", "dir:" + t.TempDir()}, args...)
	}
	for _, args := range [][]string{{"ctl", "cold", "verify", "--from", store}, restore(store, "--partial"), restore(store, "--backup", "after")} {
		if out, err := harness.TryCommandOf(t.Context(), release, nil, args...); err == nil || !strings.Contains(out, "feature set has version 9") {
			t.Errorf("%v: %v\n%s", args, err, out)
		}
	}

	// The manual's way back: a restore also reads the current state of its store, so it needs a
	// copy of the earlier backup.
	copied := "dir:" + t.TempDir()
	harness.Command(t, nil, "ctl", "backup", "copy", "before", "--from", store, "--to", copied)
	if _, err := harness.TryCommandOf(t.Context(), release, nil, restore(copied, "--backup", "before")...); err != nil {
		t.Error(err)
	}
}
