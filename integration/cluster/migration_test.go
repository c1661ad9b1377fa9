package cluster

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
	"ursula/integration/lib/wire"
)

// TestAClusterOfTheFirstReleaseIsMigrated kills a cluster of 0.1 whose members have snapshots at
// different indexes, and of which one lags. Each migrates by itself. Then the cluster gets an edge.
func TestAClusterOfTheFirstReleaseIsMigrated(t *testing.T) {
	testtier.In(t, testtier.Releases)
	harness.Parallel(t)
	args := append(smallFlags(), "--flush-at", "0.01", "--shed-at", "0.02")
	c := Start(t, Config{Args: args, Binary: harness.Release(t, "0.1")})
	writers := scribes(t, c, 4, 20_000)
	for !slices.ContainsFunc(c.Nodes(), hasSnapshot) {
		measure(t, writers, 20)
	}
	harness.Await(t, func(context.Context) error { return hasOldObjects(c) })
	c.Node(3).Kill()
	measure(t, writers, 10)
	for _, node := range c.Nodes() {
		node.Kill()
	}
	for _, node := range c.Nodes() {
		node.args[slices.Index(node.args, "--shed-at")] = "--evict-at"
		node.WithBinary(os.Getenv(harness.BinaryVar)).WithArgs(node.args...)
		node.Relaunch()
	}
	c.AwaitReady()
	awaitCaughtUp(t, c, c.Node(3))
	requireEqualReplicas(t, c)
	measure(t, writers, 5)
	requireEqualReplicas(t, c)
	for _, w := range writers {
		w.require(t, c)
		for _, url := range c.URLs() {
			requireLegacyOffsets(t, url, w)
		}
	}
	edge := c.StartEdge(t)
	for _, w := range writers {
		requireLegacyOffsets(t, edge.URL(), w)
	}
}

func hasSnapshot(node *Node) bool {
	// The pattern is valid.
	found, _ := filepath.Glob(filepath.Join(node.Dir(), "groups", "*", "*.snap"))
	return len(found) > 0
}

func hasOldObjects(c *Cluster) error {
	for _, node := range c.Nodes() {
		if found, _ := filepath.Glob(filepath.Join(node.Dir(), "cold", "*", "*.seg")); len(found) == 0 {
			return errNotYet
		}
	}
	return nil
}

// requireLegacyOffsets reads the last line of a migrated stream, and then the next one, from
// offsets as 0.1 wrote them.
func requireLegacyOffsets(t *testing.T, url string, w *scribe) {
	t.Helper()
	token := func(back int) string { return fmt.Sprintf("%016d_%016d", 0, w.written.Len()-back) }
	client := wire.NewPatient(url)
	reply, err := client.Read(t.Context(), w.stream, token(9))
	if want := fmt.Sprintf("%08d\n", w.count-1); err != nil || string(reply.Body) != want || reply.Next() != token(0) {
		t.Errorf("%s, %s: %v up to %s (%v), want %q", url, w.stream, reply, reply.Next(), err, want)
	}
	tail, err := client.Follow(t.Context(), w.stream, token(0))
	if err != nil {
		t.Fatal(err)
	}
	defer tail.Close()
	w.write(t, 1)
	for received := 0; received < w.line; {
		batch, err := tail.Next()
		if received += len(batch.Data); err != nil || batch.Next != token(w.line-received) {
			t.Fatalf("%s, %s: an event ends at %s (%v), want %s", url, w.stream, batch.Next, err, token(w.line-received))
		}
	}
}
