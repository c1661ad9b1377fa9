package agent

import (
	"context"
	"os"
	"path/filepath"
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
	"ursula/integration/lib/wire"
)

// TestTheNodeWithStreamsBeginsTheNextCluster brings back the data directory of a standalone
// node, as a restore makes one, after all disks are lost. Without identity.json that node
// begins the cluster, and not one of the empty ones.
func TestTheNodeWithStreamsBeginsTheNextCluster(t *testing.T) {
	testtier.In(t, testtier.Terraform)
	harness.Parallel(t)
	s := newSite(t, "a", "b", "c")
	data := filepath.Join(t.TempDir(), "data")
	alone := harness.Start(t, harness.Config{Dir: data, Args: []string{"--node-id", "b", "--groups", "3", "--segment-bytes", "1MiB"}})
	if reply, err := wire.New(alone.URL()).Create(t.Context(), "kept", []byte("bytes")); err != nil || !reply.OK() {
		t.Fatal(reply, err)
	}
	alone.Kill()
	if err := os.WriteFile(filepath.Join(s.dir, "identity.json"), []byte(`{"node": "a", "disk": "lost", "cluster": "lost"}`), 0o600); err != nil {
		t.Fatal(err)
	}
	restored := s.bootWith("b", s.at["b"], data)
	await(t, func(context.Context) error { return restored.said("alarm", "streams of its own") })
	s.boot("a", s.at["a"])
	s.boot("c", s.at["c"])
	if err := os.Remove(filepath.Join(s.dir, "identity.json")); err != nil {
		t.Fatal(err)
	}
	s.awaitWhole()
	for name, at := range s.at {
		if reply, err := wire.NewPatient("http://"+at.clients).ReadAll(t.Context(), "kept"); err != nil || string(reply.Body) != "bytes" {
			t.Errorf("node %s answers %v (%v)", name, reply, err)
		}
	}
}
