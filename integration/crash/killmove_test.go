package crash

import (
	"context"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/s3server"
)

// TestKillWhileObjectsMove starts each life of a server with another store for cold objects,
// of its disks or in S3, so that kills hit moves in all directions and moves from several
// stores at a time. In the end everything comes together on the disk.
func TestKillWhileObjectsMove(t *testing.T) {
	harness.Parallel(t)
	s3 := s3server.Start(t)
	first, second := s3.NewStore(t, s3.URL), s3.NewStore(t, s3.URL)
	args := append(append(smallFlags(), "--cold-interval", "200ms"), first.Flags...)
	other := t.TempDir()
	stores := []string{"", "dir:" + other, first.URL, second.URL}
	server := harness.Start(t, harness.Config{Engine: "raft-wal", Args: args, Env: first.Env})
	workload := killAndChange(t, server, s3Kills(), func(random *rand.Rand) {
		server.WithArgs(append(args[:len(args):len(args)], "--cold", stores[random.IntN(len(stores))])...)
	})
	server.Kill()
	server.WithArgs(append(args, "--cold", "local")...).Restart()
	awaitMoves(t, server)
	harness.Await(t, server.PurgeFormerStores) // until the server has saved its admin secret
	requireKept(t, workload, server)
	requireCold(t, filepath.Join(server.Dir(), "cold"))
	for _, dir := range []string{other, first.Dir, second.Dir} {
		requireNoCold(t, dir)
	}
}

// awaitMoves returns when the server has copied the objects of all former stores.
func awaitMoves(t *testing.T, server *harness.Server) {
	t.Helper()
	harness.Await(t, func(context.Context) error {
		text, err := os.ReadFile(filepath.Join(server.Dir(), "cold.json"))
		if err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(string(text), `"former":[]`) {
			return fmt.Errorf("objects still move: %s", text)
		}
		return nil
	})
}

func requireNoCold(t *testing.T, dir string) {
	t.Helper()
	err := filepath.WalkDir(dir, func(name string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Type().IsRegular() && filepath.Ext(name) == ".cold" {
			t.Errorf("%s stays", name)
		}
		return err
	})
	if err != nil && !os.IsNotExist(err) {
		t.Error(err)
	}
}
