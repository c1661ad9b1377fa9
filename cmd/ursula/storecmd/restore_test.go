package storecmd

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spf13/cobra"

	"ursula/cmd/ursula/coldstore"
	"ursula/control/stores"
	"ursula/core/cold"
	"ursula/core/node"
	"ursula/core/restore"
	"ursula/core/storage/vfs"
	"ursula/core/stream"
)

// run runs a command as a shell would.
func run(t *testing.T, cmd *cobra.Command, args ...string) (stdout string, err error) {
	t.Helper()
	var out bytes.Buffer
	cmd.SilenceErrors, cmd.SilenceUsage = true, true
	cmd.SetArgs(args)
	cmd.SetOut(&out)
	err = cmd.ExecuteContext(t.Context())
	return out.String(), err
}

// lose returns the URL of a store whose node had one stream, and is lost.
func lose(t *testing.T) string {
	t.Helper()
	store := coldstore.Description{URL: "dir:" + filepath.Join(t.TempDir(), "store")}
	n, err := node.Open(t.Context(), node.Options{
		FS:              vfs.OS{},
		Dir:             filepath.Join(t.TempDir(), "lost"),
		Engine:          node.RaftWAL,
		Groups:          3,
		CheckpointEvery: time.Second,
		Watermarks:      cold.Watermarks{Flush: 1 << 20, Evict: 2 << 20, Reject: 4 << 20},
		Objects:         func() (node.Objects, error) { return coldstore.Open(t.Context(), store) },
		OnFatal:         func(err error) { t.Errorf("fatal: %v", err) },
	})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := n.Create(t.Context(), &stream.Command{Name: "v1/a", Expiry: stream.Forever(), Data: []byte("hello")}); err != nil {
		t.Fatal(err)
	}
	time.Sleep(3 * time.Second) // fake time
	synctest.Wait()
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}
	return store.URL
}

func TestRestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, other := lose(t), "dir:"+filepath.Join(t.TempDir(), "other")
		for _, c := range []struct{ to, goesOn string }{{other, other}, {"", store}} {
			dir := filepath.Join(t.TempDir(), "data")
			out, err := run(t, NewRestore(), "--from", store, "--to", c.to, "--data", dir, fmt.Sprint("--drill=", c.to != ""))
			if err != nil {
				t.Fatal(err)
			}
			for _, want := range []string{"1 streams with 5 bytes are back", "ursula serve --data " + dir + " --cold " + c.goesOn} {
				if !strings.Contains(out, want) {
					t.Errorf("no %q in:\n%s", want, out)
				}
			}
			if strings.Contains(out, "This is a drill") != (c.to != "") {
				t.Errorf("only a drill is announced as one; with --to %q:\n%s", c.to, out)
			}
			if strings.Contains(out, "cold verify --from "+c.goesOn) != (c.to == "") {
				t.Errorf("only a restore in place leaves objects unchecked; with --to %q:\n%s", c.to, out)
			}
			history, err := stores.OpenHistory(vfs.OS{}, filepath.Join(dir, stores.HistoryFile))
			if err != nil || len(history.Former()) > 0 {
				t.Errorf("former stores: %v, %v", history.Former(), err)
			}
		}
	})
}

func TestARepeatedCopySaysWhatItHasNotChecked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, _, store := startWithStore(t)
		err := n.Cold().Backups.CreateBackup(t.Context(), "b", "r")
		time.Sleep(time.Minute) // fake time
		if err := errors.Join(err, n.Close()); err != nil {
			t.Fatal(err)
		}
		to := "dir:" + t.TempDir()
		for range 2 {
			cmd, notes := NewCopyBackup(), new(strings.Builder)
			cmd.SetErr(notes)
			if _, err := run(t, cmd, "b", "--from", store.URL, "--to", to); err != nil || !strings.Contains(notes.String(), "cold verify --from "+to) {
				t.Errorf("%v:\n%s", err, notes)
			}
		}
	})
}

func TestRestoreSaysWhatIsWrong(t *testing.T) {
	nothing := "dir:" + t.TempDir()
	for want, args := range map[string][]string{
		"--from: ":                        {},
		`--to: "there" is not a store`:    {"--from", nothing, "--to", "there"},
		"a new store with --to":           {"--from", "s3://bucket/p", "--s3-endpoint", "http://127.0.0.1:1", "--as-of", "2000-01-01T00:00:00Z"},
		"check the names":                 {"--from", nothing, "--data", filepath.Join(t.TempDir(), "data")},
		"s3-endpoint: \"minio\" is not a": {"--from", "s3://bucket/p", "--s3-endpoint", "minio"},
	} {
		if _, err := run(t, NewRestore(), args...); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v: %v; want %q", args, err, want)
		}
	}
}

func TestAForkIsLostOnlyWithDamage(t *testing.T) {
	for want, losses := range map[string][]error{`skipped: the fork "v1/f" is newer`: nil, `lost: the fork "v1/f"`: {errors.New("a table")}} {
		var out strings.Builder
		err := printPlan(&out, &restore.Report{Lost: []stream.Name{"v1/f"}, Losses: losses}, coldstore.Description{}, false)
		if err != nil || !strings.HasPrefix(out.String(), want) {
			t.Errorf("got %q, %v; want %q", &out, err, want)
		}
	}
}

func TestRestoreRefusesAMembersDirectory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := lose(t)
		roots, _ := filepath.Glob(filepath.Join(strings.TrimPrefix(store, "dir:"), "g*", "root.json"))
		for _, root := range roots {
			if err := os.Remove(root); err != nil {
				t.Fatal(err)
			}
		}
		for _, flag := range []string{"--dry-run", "--force"} {
			if _, err := run(t, NewRestore(), "--from", store, "--data", t.TempDir(), flag); !errors.Is(err, restore.ErrMember) {
				t.Errorf("%s: %v", flag, err)
			}
		}
	})
}

func TestASecondRestoreIntoAStoreWarns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		from, to := lose(t), "dir:"+t.TempDir()
		for i, flag := range []string{"--dry-run=false", "--dry-run", "--dry-run=false"} {
			out, err := run(t, NewRestore(), "--from", from, "--to", to, "--promote", "--data", t.TempDir(), flag)
			if err != nil || strings.Contains(out, "replaces an earlier restore") != (i > 0) {
				t.Errorf("run %d: %v:\n%s", i, err, out)
			}
		}
	})
}

func TestEmptyFlagsCountAsAbsent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var stderr strings.Builder
		cmd := NewRestore()
		cmd.SetErr(&stderr)
		_, err := run(t, cmd, "--from", lose(t), "--data", t.TempDir(), "--backup", "", "--to", "", "--dry-run")
		if err != nil || strings.Contains(stderr.String(), "is empty") { // the parent command warns
			t.Errorf("%v: %s", err, &stderr)
		}
	})
}

func TestTheSummaryMentionsLosses(t *testing.T) {
	var out strings.Builder
	printRestored(&out, &restore.Report{Losses: []error{errors.New("an object")}}, coldstore.Description{})
	if !strings.Contains(out.String(), "except for the losses") {
		t.Error(&out)
	}
}
