package earlier

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/wire"
)

const (
	scheduledDir   = "scheduled"
	backupInterval = time.Minute
	// handMade has the prefix of scheduled backups, so only the record tells the two apart.
	handMade = "scheduled-20000101-000000"
)

func scheduleFlags(store string) []string {
	return []string{"--cold", "dir:" + store, "--backup-interval", backupInterval.String(), "--backup-keep", "1"}
}

// makeScheduled adds a data directory and its store to an archive. The store has one backup that
// the schedule owns, and one that it does not.
func makeScheduled(t *testing.T, archive string) {
	t.Helper()
	store := t.TempDir()
	server := harness.Start(t, harness.Config{Args: slices.Concat(small, scheduleFlags(store), []string{"--groups", "1"})})
	writer{t: t, client: wire.New(server.URL())}.create("saved", "in a backup")
	harness.Command(t, nil, "ctl", "backup", "create", handMade, "--admin", server.AdminURL(), "--secret-file", server.AdminSecret())
	await(t, func() bool { return strings.Contains(server.Output(), "a scheduled backup is complete") })
	// A backup replaces this one only if the record has counted a quarter of an interval since.
	harness.Sleep(t.Context(), backupInterval/2)
	server.Kill()
	copyDir(t, server.Dir(), filepath.Join(archive, scheduledDir, "data"))
	copyDir(t, store, filepath.Join(archive, scheduledDir, "store"))
}

// TestTheScheduleKeepsRotatingItsBackups continues the schedule of a release, whose next backup is
// due. It must replace the backup that the release's record names, and no other.
func TestTheScheduleKeepsRotatingItsBackups(t *testing.T) {
	eachFrom(t, 8, func(t *testing.T, archive string) {
		dir := filepath.Join(archive, scheduledDir)
		store := filepath.Join(dir, "store")
		before := backupsIn(store)
		if len(before) != 2 || before[0] != handMade {
			t.Fatalf("the archive has the backups %v", before)
		}
		harness.Start(t, harness.Config{Dir: filepath.Join(dir, "data"), Args: scheduleFlags(store)})
		var after []string
		harness.Until(t, "the store lacks "+before[1], func() bool {
			after = backupsIn(store)
			return !slices.Contains(after, before[1])
		})
		if len(after) < 2 || after[0] != handMade {
			t.Errorf("the backups are %v, want %s and a new one", after, handMade)
		}
	})
}

// backupsIn returns the sorted names of the backups in a directory store.
func backupsIn(store string) (names []string) {
	// The pattern is valid.
	parts, _ := filepath.Glob(filepath.Join(store, "backups", "*", "*", "g00000.json"))
	for _, part := range parts {
		request := filepath.Dir(part)
		names = append(names, filepath.Base(filepath.Dir(request)))
	}
	return names
}
