package earlier

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/wire"
)

// tangledArchive has the stores and disks of one node of release 0.9, with forks within and across
// groups and buckets. Two groups have more streams than a restore keeps in memory.
//
//	first/, second/  the store after a clean stop, and after more forks, deletions and another stop
//	older-disk/      the data directory at the time of second
//	crashed/, disk/  the store and the data directory after a backup and a kill, both during forks
//	rewritten/       first, after a restore and other appends than second has
//	expected/        a restoreResult for each case, from the restore of release 0.9
const tangledArchive = "restores/tangled"

// tangledCase is a restore from some remains of tangledArchive.
type tangledCase struct {
	name   string
	store  string   // folder of the archive
	disks  []string // folders of the archive; with any, the restore is a recovery
	backup string
	// damage changes the store before the restore, given the folder of the archive.
	damage  func(t *testing.T, store, archive string)
	partial bool
}

func tangledCases() []tangledCase {
	return []tangledCase{
		{name: "roots-and-deletions", store: "crashed"},
		{name: "backup", store: "crashed", backup: "busy"},
		{name: "disk", store: "crashed", disks: []string{"disk"}},
		{name: "two-disks", store: "crashed", disks: []string{"older-disk", "disk"}},
		{name: "old-even-groups", store: "second", damage: takeGroups("first", 0, 2)},
		{name: "old-odd-groups", store: "second", damage: takeGroups("first", 1, 3), partial: true},
		{name: "two-histories", store: "rewritten", damage: takeGroups("second", 1, 2), partial: true},
		{name: "lost-object", store: "second", damage: loseObjects, partial: true},
	}
}

// takeGroups replaces the roots and objects of some groups with those of another store.
func takeGroups(other string, groups ...int) func(*testing.T, string, string) {
	return func(t *testing.T, store, archive string) {
		for _, group := range groups {
			folder := fmt.Sprintf("g%05d", group)
			if err := os.RemoveAll(filepath.Join(store, folder)); err != nil {
				t.Fatal(err)
			}
			copyDir(t, filepath.Join(archive, other, folder), filepath.Join(store, folder))
		}
	}
}

func loseObjects(t *testing.T, store, _ string) {
	const text = "bytes of an object that will be lost"
	group := filepath.Join(store, "g00001")
	for object := fileWith(group, text); object != ""; object = fileWith(group, text) {
		if err := os.Remove(object); err != nil {
			t.Fatal(err)
		}
	}
}

// restoreResult is what a restore reports, and what the restored server answers.
type restoreResult struct {
	Report []string // texts in the report, such as each group's numbers of streams and bytes
	Before []answer
	Forks  []string // the forks to delete
	Freed  []string // deleted and expired sources, which only those forks keep
	After  []answer
}

// TestTangledForksAreRestored restores stores whose groups do not fit together. It reads the
// streams before and after the deletion of all forks, which must free every deleted source.
func TestTangledForksAreRestored(t *testing.T) {
	t.Parallel()
	for _, c := range tangledCases() {
		t.Run(c.name, func(t *testing.T) {
			harness.Parallel(t)
			dir := unpack(t, tangledArchive)
			var want restoreResult
			content, err := os.ReadFile(filepath.Join(dir, "expected", c.name+".json"))
			if err := errors.Join(err, json.Unmarshal(content, &want)); err != nil {
				t.Fatal(err)
			}
			args, config := c.prepare(t, dir)
			report := strings.Join(strings.Fields(harness.Command(t, nil, args...)), " ")
			for _, text := range want.Report {
				if !strings.Contains(report, text) {
					t.Errorf("the report lacks %q:\n%s", text, report)
				}
			}
			w := writer{t: t, client: wire.New(harness.Start(t, config).URL())}
			require(t, w.client, want.Before)
			w.deleteForks(want)
			require(t, w.client, want.After)
		})
	}
}

// prepare damages an unpacked archive. It returns the command that restores from it, and the
// configuration of the restored server.
func (c tangledCase) prepare(t *testing.T, dir string) (args []string, config harness.Config) {
	if c.damage != nil {
		c.damage(t, filepath.Join(dir, c.store), dir)
	}
	data, store := filepath.Join(dir, "restored"), "dir:"+filepath.Join(dir, c.store)
	args = []string{"ctl", "restore", "--data", data}
	if len(c.disks) > 0 {
		args = []string{"ctl", "recover", "--into", data}
	}
	args = append(args, "--from", store, "--force")
	for _, disk := range c.disks {
		args = append(args, "--data", filepath.Join(dir, disk))
	}
	if c.backup != "" {
		store = "dir:" + filepath.Join(dir, "target")
		args = append(args, "--backup", c.backup, "--to", store, "--drill")
	}
	if c.partial {
		args = append(args, "--partial")
	}
	return args, harness.Config{Dir: data, Args: []string{"--cold", store, "--drill"}}
}

// deleteForks deletes the forks of a result, and waits until they and their sources are gone.
func (w writer) deleteForks(r restoreResult) {
	w.t.Helper()
	for _, fork := range r.Forks {
		w.must(w.client.Delete(w.t.Context(), fork))
	}
	for _, stream := range append(r.Freed, r.Forks...) {
		harness.Await(w.t, func(ctx context.Context) error {
			reply, err := w.client.Head(ctx, stream)
			if err == nil && reply.Status != http.StatusNotFound {
				err = fmt.Errorf("%s is not freed: %v", stream, reply)
			}
			return err
		})
	}
}
