package lifecycle

import (
	"context"
	"os"
	"path/filepath"
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/s3server"
	"ursula/integration/lib/wire"
)

func stopCleanly(t *testing.T, server *harness.Server) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	if server.Terminate(); server.Wait(ctx) != 0 {
		t.Fatalf("no clean stop:\n%s", server.LastOutput())
	}
}

// TestAnOldDiskStaysRefused also shows that a stop writes a checkpoint: nothing else tells the
// store of the appends.
func TestAnOldDiskStaysRefused(t *testing.T) {
	harness.Parallel(t)
	args := []string{"--cold", "dir:" + t.TempDir(), "--groups", "2", "--segment-bytes", "1MiB"}
	server := harness.Start(t, harness.Config{Args: args})
	appendSome(t, wire.New(server.URL()), "old")
	stopCleanly(t, server)
	older := filepath.Join(t.TempDir(), "data")
	if err := os.CopyFS(older, os.DirFS(server.Dir())); err != nil {
		t.Fatal(err)
	}
	server.Restart()
	appendSome(t, wire.New(server.URL()), "new")
	stopCleanly(t, server)

	awaitRefusal(t, harness.Launch(t, harness.Config{Dir: older, Args: args}), "is ahead", "ursula ctl recover")
	awaitRefusal(t, harness.Launch(t, harness.Config{Dir: older, Args: args}), "refused.json", "docs/operate/recovery.md")
	server.Restart()
	appendSome(t, wire.New(server.URL()), "newer")
}

func TestAnEdgeFollowsARestoredCluster(t *testing.T) {
	harness.Parallel(t)
	s3 := s3server.Start(t)
	store, address := s3.NewStore(t, s3.URL), harness.Address(t, "127.0.0.1")
	member := func(dir string) *harness.Server { // a cluster of one begins as a standalone node
		config := harness.Config{Dir: dir, Args: store.Serve("--node-id", "1", "--groups", "2", "--segment-bytes", "1MiB"), Env: store.Env}
		stopCleanly(t, harness.Start(t, config))
		config.Args = append(config.Args, "--cluster-listen", address, "--peers", "1="+address)
		return harness.Start(t, config)
	}
	first := member(filepath.Join(t.TempDir(), "data"))
	edge := harness.Start(t, harness.Config{Nodes: address, Args: store.Serve(), Env: store.Env})
	client := wire.New(edge.URL())
	if reply, err := client.Create(t.Context(), "s", []byte("before")); err != nil || !reply.OK() {
		t.Fatal(reply, err)
	}
	stopCleanly(t, first)

	restored := filepath.Join(t.TempDir(), "data")
	harness.Command(t, store.Env, append([]string{"ctl", "restore", "--from", store.URL, "--data", restored}, store.Flags...)...)
	member(restored)
	harness.Until(t, "the edge creates a stream", func() bool {
		reply, err := client.Create(t.Context(), "new", nil)
		return err == nil && reply.OK()
	})
	if reply, err := client.ReadAll(t.Context(), "s"); err != nil || string(reply.Body) != "before" {
		t.Errorf("the edge answers %v, %v", reply, err)
	}
}
