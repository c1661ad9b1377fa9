package storecmd

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ursula/cmd/ursula/coldstore"
	"ursula/cmd/ursula/confirm/confirmtest"
	"ursula/control/stores"
	"ursula/core/cold"
	"ursula/core/cold/manifest"
	"ursula/core/node"
	"ursula/core/node/datadir"
	"ursula/core/storage/vfs"
	"ursula/core/store/namespace"
	"ursula/core/stream"
	"ursula/integration/lib/testtier"
)

const _ = testtier.SlowPackage

// startWithStore starts a node that has one stream of five bytes, which are not in its store yet.
func startWithStore(t *testing.T) (n *node.Node, dir string, store coldstore.Description) {
	t.Helper()
	dir, store = filepath.Join(t.TempDir(), "old"), coldstore.Description{URL: "dir:" + filepath.Join(t.TempDir(), "store")}
	n, err := node.Open(t.Context(), node.Options{
		FS:              vfs.OS{},
		Dir:             dir,
		NodeID:          "a",
		Engine:          node.RaftWAL,
		Groups:          1,
		CheckpointEvery: time.Hour,
		SegmentBytes:    64 << 10,
		Watermarks:      cold.Watermarks{Flush: 1 << 20, Evict: 2 << 20, Reject: 4 << 20},
		Objects:         func() (node.Objects, error) { return coldstore.Open(t.Context(), store) },
		OnFatal:         func(err error) { t.Errorf("fatal: %v", err) },
	})
	if err != nil {
		t.Fatal(err)
	}
	time.Sleep(time.Second) // fake time, for the first checkpoint
	history, err := stores.OpenHistory(vfs.OS{}, filepath.Join(dir, stores.HistoryFile))
	if err == nil {
		err = history.Use(store, time.Now())
	}
	if err == nil {
		_, err = n.Create(t.Context(), &stream.Command{Name: "v1/a", Expiry: stream.Forever(), Data: []byte("hello")})
	}
	if err != nil {
		t.Fatal(err)
	}
	return n, dir, store
}

// contents returns everything in a directory, by path.
func contents(t *testing.T, dir string) map[string]string {
	t.Helper()
	all := make(map[string]string)
	err := filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		content, _ := os.ReadFile(path) // nothing of a directory
		all[path] = string(content)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return all
}

func epochOf(t *testing.T, d coldstore.Description) uint64 {
	t.Helper()
	store, err := coldstore.OpenForReading(t.Context(), d)
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	id, err := manifest.ReadIdentity(t.Context(), store)
	if err != nil {
		t.Fatal(err)
	}
	return id.Epoch
}

func TestRecoverNeedsOnlyTheDirectory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, dir, store := startWithStore(t)
		if _, err := run(t, NewRecover(), "--data", dir); !errors.Is(err, datadir.ErrInUse) {
			t.Errorf("beside the node: %v", err)
		}
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
		before := contents(t, dir)

		out, err := run(t, NewRecover(), "--data", dir, "--dry-run")
		if _, missing := os.Stat(dir + "-recovered"); err != nil || !strings.Contains(out, "5      "+dir) || missing == nil || epochOf(t, store) != 1 {
			t.Errorf("dry run: %v, %v:\n%s", err, missing, out)
		}
		out, err = run(t, NewRecover(), "--data", dir, "--no-store", "--into", filepath.Join(t.TempDir(), "new"))
		if err != nil || !strings.Contains(out, "1 streams with 5 bytes") || strings.Contains(out, "--cold") || epochOf(t, store) != 1 {
			t.Errorf("without the store: %v:\n%s", err, out)
		}
		out, err = run(t, NewRecover(), "--data", dir+"/")
		want := "ursula serve --data " + dir + "-recovered --cold " + store.URL + " --node-id a"
		if err != nil || !strings.Contains(out, want) || epochOf(t, store) != 2 {
			t.Errorf("%v; no %q in:\n%s", err, want, out)
		}
		if !maps.Equal(before, contents(t, dir)) {
			t.Error("the old directory has changed")
		}
	})
}

func TestRecoverRefusesMistakes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, dir, store := startWithStore(t)
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
		for want, args := range map[string][]string{
			"--data is missing":     {},
			"not a data directory":  {"--data", t.TempDir()},
			"given twice":           {"--data", dir, "--data", dir + "/."},
			"exclude each other":    {"--data", dir, "--no-store", "--from", store.URL},
			"is to stay as it is":   {"--data", dir, "--into", filepath.Join(dir, "new")},
			"another one with --to": {"--data", dir, "--to", "dir:" + filepath.Join(dir, "cold")},
			"is neither one of":     {"--data", dir, "--prefer", "newest"},
			"not an empty":          {"--data", dir, "--into", filepath.Dir(dir)},
		} {
			if _, err := run(t, NewRecover(), args...); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%v: %v; want %q", args, err, want)
			}
		}
		declined := NewRecover()
		declined.SetIn(confirmtest.Terminal(t, "n\n"))
		if _, err := run(t, declined, "--data", dir); err == nil || epochOf(t, store) != 1 {
			t.Errorf("declined: %v", err)
		}
	})
}

func TestADirectoryNamedStoreCanBePreferred(t *testing.T) {
	for prefer, want := range map[string]string{"./store": "./store", "store": "store"} {
		r := recovery{old: []string{"store"}}
		r.options.Prefer = prefer
		if err := r.checkArguments(); err != nil || r.old[0] != "./store" || r.options.Prefer != want {
			t.Errorf("--prefer %s chooses %q among %q and the store: %v", prefer, r.options.Prefer, r.old, err)
		}
	}
}

func TestAnOlderDirectoryOpensNoPrivateBucket(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, dir, _ := startWithStore(t)
		older := filepath.Join(t.TempDir(), "older")
		err := n.Buckets().Create(t.Context(), "invoices", namespace.Settings{PublicRead: true})
		time.Sleep(10 * time.Second)
		synctest.Wait()
		err = errors.Join(err, os.CopyFS(older, os.DirFS(dir)))
		_, failed := n.Buckets().Configure(t.Context(), "invoices", []byte(`{"public_read":false}`))
		time.Sleep(10 * time.Second)
		if err := errors.Join(err, failed, n.Close()); err != nil {
			t.Fatal(err)
		}
		out, err := run(t, NewRecover(), "--data", older, "--prefer", older, "--dry-run")
		if err != nil || !strings.Contains(out, "without public_read: invoices\n") || strings.Contains(out, "anybody") {
			t.Errorf("%v:\n%s", err, out)
		}
	})
}

func TestBothCommandsNameTheBucketsToCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, dir, store := startWithStore(t)
		changed := time.Now().UTC().Format(time.DateTime)
		for name, s := range map[string]namespace.Settings{
			"plain": {MaxStreams: 1}, "open": {PublicRead: true}, "both": {PublicRead: true, KeepDays: 1},
			"expiring": {TTL: 1}, "short": {KeepBytes: 1},
		} {
			if err := n.Buckets().Create(t.Context(), name, s); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(10 * time.Second)
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
		want := "check: bucket settings are as of " + changed + " UTC, and any later change is undone, also for newer data\n" +
			"check: anybody can read these buckets once the node serves: both, open\n" +
			"check: these buckets expire, trim or compact streams once the node starts: both, expiring, short\n"
		if out, err := run(t, NewRecover(), "--data", dir, "--dry-run"); err != nil || !strings.Contains(out, want) {
			t.Errorf("recover: %v:\n%s", err, out)
		}
		if out, err := run(t, NewRestore(), "--from", store.URL, "--data", t.TempDir()); err != nil || !strings.Contains(out, want) {
			t.Errorf("restore: %v:\n%s", err, out)
		}
	})
}
