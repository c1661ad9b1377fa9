package recovery

import (
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"ursula/integration/cluster"
	"ursula/integration/lib/harness"
	"ursula/integration/lib/rebuild"
	"ursula/integration/lib/s3server"
	"ursula/integration/lib/testtier"
	"ursula/integration/lib/wire"
)

const _ = testtier.OwnTarget

func TestMain(m *testing.M) { harness.Main(m) }

// TestCommandsOnRealProcesses kills a cluster under load and recovers it from one directory. Then
// it restores the recovered node from S3.
func TestCommandsOnRealProcesses(t *testing.T) {
	harness.Parallel(t)
	flags := []string{"--segment-bytes", "1MiB", "--hot-bytes", "16MiB", "--flush-at", "0.01", "--evict-at", "0.02"}
	c := cluster.Start(t, cluster.Config{S3: s3server.Start(t), Args: append([]string{"--groups", "3", "--cold-interval", "1h"}, flags...)})
	store, urls, counts := c.Store.Bucket, c.URLs(), new(tally)
	l := &ledger{t: t, random: rand.New(rand.NewPCG(1, 1)), model: newModel(), count: counts.add}
	l.clients = func() (clients []*wire.Client) {
		for _, url := range urls {
			clients = append(clients, wire.New(url))
		}
		return clients
	}
	defer l.close()
	w := l.load()
	w.begin(200)
	for _, node := range c.Nodes() {
		node.Kill()
	}
	w.abort()

	survivor, dir := c.Node(3).Dir(), filepath.Join(t.TempDir(), "data")
	allowed := l.model.renew(l.survived(readSegments(t, survivor)))
	counts.require(t, foundInJournal)
	report := harness.Command(t, store.Env, "ctl", "recover", "--data", survivor, "--into", dir, "--node-id", "1", "--force")
	server := harness.Start(t, harness.Config{Dir: dir, Args: store.Serve(flags...), Env: store.Env})
	urls, l.model.generation = []string{server.URL()}, 1
	l.verify(allowed, report)
	l.work(30)

	server.Terminate()
	if code := server.Wait(t.Context()); code != 0 {
		t.Fatalf("the recovered node exited with %d after SIGTERM", code)
	}
	urls, l.model.generation = []string{rebuild.Start(t, store, harness.Config{Args: flags}).URL()}, 2
	l.verify(l.acknowledged(), "")
}

func readSegments(t *testing.T, dir string) (segments [][]byte) {
	t.Helper()
	names, _ := filepath.Glob(filepath.Join(dir, "journal", "*.seg")) // the pattern is valid
	for _, name := range names {
		content, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		segments = append(segments, content)
	}
	return segments
}
