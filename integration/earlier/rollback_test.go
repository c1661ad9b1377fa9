package earlier

import (
	"maps"
	"path/filepath"
	"strings"
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
	"ursula/integration/lib/wire"
)

// TestAnUpgradedNodeReturnsThroughABackup follows "Roll back" in docs/operate/upgrading.md. The
// last release refuses an upgraded node's directory and store, and restores a copy of its own
// backup.
func TestAnUpgradedNodeReturnsThroughABackup(t *testing.T) {
	testtier.In(t, testtier.Releases)
	release := harness.Earlier(t)
	harness.Parallel(t)
	ctl := func(args ...string) (string, error) {
		return harness.TryCommandOf(t.Context(), release, nil, append([]string{"ctl"}, args...)...)
	}
	mustCtl := func(args ...string) {
		t.Helper()
		if _, err := ctl(args...); err != nil {
			t.Fatal(err)
		}
	}
	store := "dir:" + t.TempDir()
	server := harness.Start(t, harness.Config{Binary: release, Args: []string{"--groups", "2", "--cold", store}})
	w := writer{t, wire.New(server.URL()), inBucket}
	w.fillCluster()
	var want []answer
	for _, stream := range clusterStreams() {
		want = append(want, w.ask(inBucket+stream))
	}
	mustCtl("backup", "create", "kept", "--admin", server.AdminURL(), "--secret-file", server.AdminSecret())
	server.Kill()

	server.WithBinary("").Restart()
	require(t, w.client, want)
	w.create("later", "after the upgrade")
	server.Terminate()
	server.Wait(t.Context())

	const newer = "a newer release wrote it"
	before := filesIn(t, server.Dir())
	server.WithBinary(release).Relaunch()
	if status := server.Wait(t.Context()); status == 0 || !strings.Contains(server.LastOutput(), newer) {
		t.Errorf("on the upgraded directory, the release exits with %d:\n%s", status, server.LastOutput())
	}
	if !maps.Equal(before, filesIn(t, server.Dir())) {
		t.Error("the release has changed the upgraded directory")
	}
	data := filepath.Join(t.TempDir(), "data")
	if output, err := ctl("restore", "--from", store, "--data", data); err == nil || !strings.Contains(output, newer) {
		t.Errorf("a restore of the upgraded store printed %s", output)
	}

	copied, target := "dir:"+t.TempDir(), "dir:"+t.TempDir()
	mustCtl("backup", "copy", "kept", "--from", store, "--to", copied)
	mustCtl("restore", "--from", copied, "--backup", "kept", "--to", target, "--data", data)
	restored := harness.Start(t, harness.Config{Binary: release, Dir: data, Args: []string{"--cold", target}})
	require(t, wire.New(restored.URL()), want)
}
