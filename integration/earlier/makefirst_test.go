package earlier

import (
	"encoding/json"
	"errors"
	"flag"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"ursula/integration/lib/archive"
	"ursula/integration/lib/harness"
	"ursula/integration/lib/wire"
)

var makeFirst = flag.Bool("make-first", false, "write "+firstRelease+" with a build of that release")

// firstRelease has data/ and answers.json only: that release had no object store.
const firstRelease = "testdata/migrated/cdaa77f.tar.gz"

// firstFlags takes the name of the flag for eviction, which differs between the programs.
func firstFlags(evictAt string) []string {
	return []string{"--groups", "3", "--hot-bytes", "4MiB", "--segment-bytes", "1MiB", "--flush-at", "0.01", evictAt, "0.02"}
}

// TestMakeFirst writes the archive of 0.1, if it is told to. The streams of the first folder are in
// snapshots and cold objects, and those of the second one only in the journal of a killed process.
func TestMakeFirst(t *testing.T) {
	if !*makeFirst {
		t.Skip("needs -make-first")
	}
	server := harness.Start(t, harness.Config{Binary: harness.Release(t, "0.1"), Args: firstFlags("--shed-at")})
	client := wire.New(server.URL())
	first, second := writer{t, client, inBucket}, writer{t, client, onDisk}
	first.fillCore()
	for i := 0; !hasSnapshots(server.Dir(), groups); i++ {
		name := "filler/" + string(rune('a'+i%26))
		first.create(name, strings.Repeat(".", 100<<10))
		first.must(client.Delete(t.Context(), inBucket+name))
	}
	second.fillCore()
	await(t, func() bool {
		short, err := client.Head(t.Context(), onDisk+"short")
		return err == nil && short.Status == http.StatusNotFound
	})
	var answers []answer
	for _, w := range []writer{first, second} {
		for _, name := range names() {
			answers = append(answers, w.ask(w.folder+name))
		}
		answers = append(answers, w.ask(w.subscription()))
	}
	encoded, err := json.MarshalIndent(append(answers, first.ask("__ds/jwks.json")), "", "\t")
	server.Kill()
	all := t.TempDir()
	if err := errors.Join(err, os.CopyFS(filepath.Join(all, "data"), os.DirFS(server.Dir())),
		os.WriteFile(filepath.Join(all, "answers.json"), encoded, 0o600),
		os.MkdirAll(filepath.Dir(firstRelease), 0o755), archive.Pack(firstRelease, all)); err != nil {
		t.Fatal(err)
	}
}

func hasSnapshots(dir string, groups int) bool {
	folders := make(map[string]bool)
	found, _ := filepath.Glob(filepath.Join(dir, "groups", "*", "*.snap")) // the pattern is valid
	for _, name := range found {
		folders[filepath.Dir(name)] = true
	}
	return len(folders) == groups
}
