package earlier

import (
	"context"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"ursula/integration/cluster"
	"ursula/integration/lib/harness"
)

// TestAnOlderClusterWaitsForAllMembers starts a majority. The nodes say what they wait for,
// and leave their directories as the release did, also those that need a migration.
func TestAnOlderClusterWaitsForAllMembers(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"0.1-disk", "0.9-s3"} {
		t.Run(name, func(t *testing.T) {
			harness.Parallel(t)
			dir := unpack(t, filepath.Join(clustersDir, name))
			before := filesIn(t, filepath.Join(dir, "1"))
			config := cluster.Load(t, dir)
			config.Args, config.InitialMembers = clusterFlags(), 2
			c := cluster.Launch(t, config)
			harness.Await(t, func(ctx context.Context) error { return c.AwaitLogged(ctx, "(no answer from node 3)") })
			waiting := c.Node(1)
			if waiting.Ready(t.Context()) {
				t.Error("node 1 is ready without node 3")
			}
			waiting.Terminate()
			waiting.Wait(t.Context())
			if name != "0.1-disk" { // that start migrates, for a recovery
				c.Configure(waiting.ID, nil)
				waiting.RelaunchRefused()
				if waiting.Wait(t.Context()); !strings.Contains(waiting.LastOutput(), "belongs to a member of cluster") {
					t.Errorf("a standalone start printed %s, want a refusal", waiting.LastOutput())
				}
				c.Configure(waiting.ID, []int{1, 2})
			}
			after := filesIn(t, waiting.Dir())
			maps.DeleteFunc(after, func(file, content string) bool { return before[file] == content })
			if len(after) > 0 {
				t.Errorf("node 1 has written %s", strings.Join(slices.Sorted(maps.Keys(after)), ", "))
			}

			c.Join(t)
			c.Recover()
			requireAtEachNode(t, c, load(t, filepath.Join(dir, answersFile)))
		})
	}
}

// filesIn returns the content of each file below a directory, by relative path.
func filesIn(t *testing.T, dir string) map[string]string {
	t.Helper()
	files, root := map[string]string{}, os.DirFS(dir)
	err := fs.WalkDir(root, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		content, err := fs.ReadFile(root, name)
		files[name] = string(content)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}
