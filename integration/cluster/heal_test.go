package cluster

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/wire"
)

// TestMembersHealTheirCopies damages another block in each member's copy, and reads through an
// edge.
func TestMembersHealTheirCopies(t *testing.T) {
	harness.Parallel(t)
	c := Start(t, Config{Nodes: 3, Edges: 1, Args: scrubFlags()})
	data := make([]byte, 256<<10)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data)
	if reply, err := wire.NewPatient(c.Node(1).URL()).Create(t.Context(), "victim", data); err != nil || !reply.OK() {
		t.Fatal(reply, err)
	}
	harness.Await(t, func(context.Context) error { // until the bytes have left memory
		for i, node := range c.Nodes() {
			for _, name := range objects(t, node) {
				damageAt(t, filepath.Join(node.Dir(), name), int64(i)<<16+1000)
			}
		}
		status, body := readOnce(t, c.Edges()[0], "victim")
		if status == http.StatusServiceUnavailable {
			return errors.New("the read got 503")
		} else if status != http.StatusOK || !bytes.Equal(body, data) {
			t.Fatalf("the read got %d with %d bytes", status, len(body))
		}
		for _, node := range c.Nodes() {
			if node.Metric("ursula_store_healed_total") > 0 {
				return nil
			}
		}
		return errors.New("no member has healed a copy")
	})
}

// damageAt overwrites some bytes of a file, unless that is gone.
func damageAt(t *testing.T, name string, offset int64) {
	t.Helper()
	f, err := os.OpenFile(name, os.O_WRONLY, 0)
	if err == nil {
		_, err = f.WriteAt([]byte("damaged by a test"), offset)
		err = errors.Join(err, f.Close())
	}
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		t.Fatal(err)
	}
}
