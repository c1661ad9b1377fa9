package earlier

import (
	"path/filepath"
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
	"ursula/integration/lib/wire"
)

// TestTheLastReleaseOpensThisBuildsData starts the last release on a data directory of this build,
// and has it restore a backup. Both are possible while the builds have the same feature version.
func TestTheLastReleaseOpensThisBuildsData(t *testing.T) {
	testtier.In(t, testtier.Releases)
	release := harness.Earlier(t)
	harness.Parallel(t)
	store := "dir:" + t.TempDir()
	server := harness.Start(t, harness.Config{Args: []string{"--groups", "2", "--cold", store}})
	w := writer{t, wire.New(server.URL()), inBucket}
	w.fillCluster()
	var want []answer
	for _, stream := range clusterStreams() {
		want = append(want, w.ask(inBucket+stream))
	}
	harness.Command(t, nil, "ctl", "backup", "create", "kept", "--admin", server.AdminURL(), "--secret-file", server.AdminSecret())
	server.Kill()
	server.WithBinary(release).Restart()
	require(t, w.client, want)
	server.Kill()

	data, target := filepath.Join(t.TempDir(), "data"), "dir:"+t.TempDir()
	if _, err := harness.TryCommandOf(t.Context(), release, nil, "ctl", "restore", "--from", store, "--backup", "kept", "--to", target, "--data", data); err != nil {
		t.Fatal(err)
	}
	restored := harness.Start(t, harness.Config{Binary: release, Dir: data, Args: []string{"--cold", target}})
	require(t, wire.New(restored.URL()), want)
}
