package cluster

import (
	"bytes"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/s3server"
	"ursula/integration/lib/testtier"
	"ursula/integration/lib/wire"
)

func overwrite(t *testing.T, file string, content []byte) {
	t.Helper()
	if err := os.WriteFile(file, content, 0o600); err != nil {
		t.Fatal(err)
	}
}

// startWithVictim starts a healthy standalone node whose store has the stream "victim".
func startWithVictim(t *testing.T) (node *Node, store string) {
	t.Helper()
	store = t.TempDir()
	c := Start(t, Config{Alone: true, Args: []string{"--cold", "dir:" + store, "--groups", "1", "--cold-interval", "1s", "--cold-compress", "off"}})
	node = c.Node(1)
	if reply, err := wire.NewPatient(node.URL()).Create(t.Context(), "victim", []byte("VICTIM")); err != nil || !reply.OK() {
		t.Fatal(reply, err)
	}
	awaitStoreLag(t, c, equals(0))
	awaitVerdict(t, node, "standalone node 1, 1 groups")
	awaitVerdict(t, node, `"healthy": true`, "--json")
	return node, store
}

// TestAStandaloneNodeReportsDamage shows a missing or damaged object until it is repaired, also
// after a restart. Each case has its own node, because compaction may move the stream out of a
// repaired object.
func TestAStandaloneNodeReportsDamage(t *testing.T) {
	t.Parallel()
	for name, damage := range map[string]func(object string, content []byte) error{
		"missing": func(object string, _ []byte) error { return os.Remove(object) },
		"damaged": func(object string, content []byte) error {
			return os.WriteFile(object, bytes.ReplaceAll(content, []byte("VICTIM"), []byte("victim")), 0o600)
		},
	} {
		t.Run(name, func(t *testing.T) {
			harness.Parallel(t)
			node, store := startWithVictim(t)
			node.Kill()
			var object string
			var content []byte
			files, _ := filepath.Glob(filepath.Join(store, "g00000", "*.cold"))
			for _, file := range files {
				if data, _ := os.ReadFile(file); bytes.Contains(data, []byte("VICTIM")) {
					object, content = file, data
				}
			}
			if err := damage(object, content); err != nil {
				t.Fatal(err)
			}
			node.Restart()
			if status, _ := readOnce(t, node, "victim"); status < http.StatusInternalServerError || node.Metric("ursula_cold_damaged_total") == 0 {
				t.Errorf("the read got %d, and was counted %v times", status, node.Metric("ursula_cold_damaged_total"))
			}
			awaitVerdict(t, node, "not healthy: node 1: missing or damaged objects: g00000/"+filepath.Base(object))
			node.Terminate()
			<-node.Exited()
			node.Restart()
			if n := node.Metric("ursula_store_missing_objects"); n != 1 {
				t.Errorf("%v missing objects after a restart", n)
			}
			overwrite(t, object, content)
			awaitMetric(t, node, "ursula_store_missing_objects", equals(0))
			if status, body := readOnce(t, node, "victim"); status != http.StatusOK || string(body) != "VICTIM" {
				t.Errorf("after the repair: %d %q", status, body)
			}
		})
	}
}

func TestAStandaloneNodeReportsADamagedRoot(t *testing.T) {
	testtier.LongOnly(t)
	harness.Parallel(t)
	node, store := startWithVictim(t)
	root := filepath.Join(store, "g00000", "root.json")
	overwrite(t, root, []byte("{}"))
	awaitVerdict(t, node, "not healthy: node 1: missing or damaged manifest roots: g00000/root.json")
	awaitMetric(t, node, "ursula_store_damaged_roots", equals(1))
	node.Kill()
	if err := os.Remove(root); err != nil {
		t.Fatal(err)
	}
	node.Restart()
	awaitVerdict(t, node, "\nhealthy\n")
}

// TestTheLagOfAStandaloneNode is zero after a clean stop, even if the next process cannot ask the
// store. A change keeps its age when it has moved from the log into a Raft snapshot.
func TestTheLagOfAStandaloneNode(t *testing.T) {
	testtier.LongOnly(t)
	harness.Parallel(t)
	c := Start(t, Config{Alone: true, S3: s3server.Start(t), Args: []string{"--groups", "1", "--segment-bytes", "1MiB"}})
	node := c.Node(1)
	create := func(name string, size int) {
		t.Helper()
		if reply, err := wire.NewPatient(node.URL()).Create(t.Context(), name, make([]byte, size)); err != nil || !reply.OK() {
			t.Fatal(reply, err)
		}
	}
	awaitStoreLag(t, c, equals(0))
	create("stored", 1)
	awaitStoreLag(t, c, func(lag float64) bool { return lag >= 3 })
	node.Terminate()
	<-node.Exited()
	c.Store.Proxy.Set(accessDenied())
	node.Restart()
	if lag := storeLag(c); lag != 0 {
		t.Errorf("after a clean stop: %v s", lag)
	}

	create("unstored", 1)
	awaitStoreLag(t, c, func(lag float64) bool { return lag >= 8 })
	for i := 0; ; i++ {
		if snapshots, _ := filepath.Glob(filepath.Join(node.Dir(), "groups", "*", "*.snap")); len(snapshots) > 0 && i >= 40 {
			break
		}
		create(fmt.Sprint("filler-", i), 512<<10)
	}
	before := storeLag(c)
	node.Kill()
	node.Restart()
	if lag := storeLag(c); lag < before {
		t.Errorf("%v s before a crash, and %v s after it", before, lag)
	}
}
