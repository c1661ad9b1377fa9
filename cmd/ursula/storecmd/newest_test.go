package storecmd

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold/manifest"
)

func TestCopyChoosesTheNewestCompleteBackup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, _, store := startWithStore(t)
		to := "dir:" + t.TempDir()
		expect := func(want string, args ...string) {
			t.Helper()
			cmd := NewCopyBackup()
			cmd.SetErr(new(strings.Builder))
			out, err := run(t, cmd, append(args, "--from", store.URL, "--to", to)...)
			if err != nil {
				out = err.Error()
			}
			if !strings.Contains(out, want) {
				t.Errorf("%q: got %q, want %q", args, out, want)
			}
		}
		time.Sleep(time.Minute) // fake time
		expect("no complete one", "--newest")
		expect("either a backup's name or --newest", "--newest", "a")
		expect("accepts 1 arg")

		// The names sort against the times.
		ids := []manifest.BackupID{{Name: "c", Request: "20260101T000000Z"}, {Name: "b", Request: "20260102T000000Z"}, {Name: "a", Request: "20260103T000000Z"}}
		var err error
		for _, id := range ids {
			err = errors.Join(err, n.Cold().Backups.CreateBackup(t.Context(), id.Name, id.Request))
			time.Sleep(time.Minute)
		}
		if err := errors.Join(err, n.Close()); err != nil {
			t.Fatal(err)
		}
		expect("backup a is in", "--newest")

		dir := strings.TrimPrefix(store.URL, "dir:")
		if err := os.Remove(filepath.Join(dir, manifest.BackupKey(ids[2], 0))); err != nil {
			t.Fatal(err)
		}
		expect("backup b is in", "--newest")

		if err := os.WriteFile(filepath.Join(dir, manifest.BackupKey(ids[1], 0)), []byte("damage"), 0o600); err != nil {
			t.Fatal(err)
		}
		expect(`backup "b": `, "--newest")

		if err := os.Rename(filepath.Join(dir, manifest.BackupsPrefix, "b"), filepath.Join(dir, manifest.BackupsPrefix, "before-loss-20260102T000000Z")); err != nil {
			t.Fatal(err)
		}
		expect("backup c is in", "--newest")
	})
}
