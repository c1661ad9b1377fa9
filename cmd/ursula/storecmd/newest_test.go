package storecmd

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ursula/cmd/ursula/coldstore"
	"ursula/core/cold/manifest"
	"ursula/core/restore"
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
		expect(`backup "b": the backup is damaged in the source`, "--newest")
		expect("Repair the source", "b")

		if err := os.Rename(filepath.Join(dir, manifest.BackupsPrefix, "b"), filepath.Join(dir, manifest.BackupsPrefix, "before-loss-20260102T000000Z")); err != nil {
			t.Fatal(err)
		}
		expect("backup c is in", "--newest")

		_, err = run(t, NewRestore(), "--from", to, "--data", t.TempDir(), "--dry-run")
		if err == nil || !strings.Contains(err.Error(), "name one with --backup: a, b, c") {
			t.Errorf("a restore from the copies without --backup: %v", err)
		}

		for _, objects := range []string{"g00000", "private"} {
			if err := os.RemoveAll(filepath.Join(dir, objects)); err != nil {
				t.Fatal(err)
			}
		}
		expect("copy backup c to "+to+": the backup is damaged in the source", "--newest")
	})
}

func TestAStaleBackupIsCopiedAndFailsTheCommand(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, _, store := startWithStore(t)
		copyTo := func(to string, args ...string) (string, error) {
			cmd := NewCopyBackup()
			cmd.SetErr(new(strings.Builder))
			return run(t, cmd, append(args, "--from", store.URL, "--to", "dir:"+to)...)
		}
		// Neither the idle time before the backup nor the clock of its request counts.
		time.Sleep(2 * time.Hour)
		err := n.Cold().Backups.CreateBackup(t.Context(), "b", "19900101T000000Z")
		time.Sleep(time.Minute)
		if err := errors.Join(err, n.Close()); err != nil {
			t.Fatal(err)
		}
		if _, err := copyTo(t.TempDir(), "--newest", "--max-age", "1h"); err != nil {
			t.Errorf("a fresh backup: %v", err)
		}

		time.Sleep(time.Hour)
		to := t.TempDir()
		for _, backup := range []string{"--newest", "--newest", "b"} { // the first one copies
			out, err := copyTo(to, backup, "--max-age", "1h")
			if text := fmt.Sprint(out, err); err == nil || !strings.Contains(text, "is stale") {
				t.Errorf("%s of a stale backup: %q, %v", backup, out, err)
			} else if strings.Contains(text, "not there yet") { // the alarm on AWS counts this line
				t.Errorf("%s of a stale backup prints a success: %q", backup, text)
			}
		}
		if out, err := copyTo(to, "--newest"); err != nil || !strings.Contains(out, "; 0 bytes were not there yet") {
			t.Errorf("without --max-age: %q, %v", out, err)
		}
		if _, err := os.Stat(filepath.Join(to, manifest.BackupsPrefix, "b")); err != nil {
			t.Error(err)
		}
		if _, err := copyTo(to, "--newest", "--max-age", "0s"); err == nil || !strings.Contains(err.Error(), "max-age") {
			t.Errorf("--max-age 0s: %v", err)
		}
	})
}

func TestADestinationInsideTheSourceIsRecognized(t *testing.T) {
	for _, c := range []struct {
		to, from string
		want     bool
	}{
		{"s3://bucket/u/copies", "s3://bucket/u", true},
		{"s3://bucket/copies", "s3://bucket", true},
		{"dir:/u/copies", "dir:/u/", true},
		{"s3://bucket/u-copies", "s3://bucket/u", false},
		{"s3://other/u/copies", "s3://bucket/u", false},
		{"dir:/u/copies", "s3://bucket/u", false},
		{"dir:/u", "dir:/u/store", false},
	} {
		if got := isInside(coldstore.Description{URL: c.to}, coldstore.Description{URL: c.from}); got != c.want {
			t.Errorf("%s is inside %s: %v", c.to, c.from, got)
		}
	}
}

func TestAnArchivedBackupIsNotListedAsComplete(t *testing.T) {
	if got := backupState(restore.StoredBackup{Withheld: errors.New("archived")}); got != "unreadable: archived" {
		t.Errorf("the state is %q", got)
	}
}
