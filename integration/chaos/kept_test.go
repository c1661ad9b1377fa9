package chaos

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	"ursula/integration/chaos/clients"
	"ursula/integration/chaos/nemesis"
	"ursula/integration/cluster"
	"ursula/integration/lib/linear"
)

// tally counts operations by their outcome.
func tally(h *linear.History) string {
	counts := map[linear.Outcome]int{}
	for _, o := range h.Ops {
		counts[o.Outcome]++
	}
	seen := 0
	for _, tail := range h.Tails {
		seen += len(tail.Sights)
	}
	return fmt.Sprintf("%d operations %v, %d live events, %d final answers", len(h.Ops), counts, seen, len(h.Finals))
}

// snapshots counts those that each node has in the end: where there are none, nobody
// needed more than the log.
func snapshots(c *cluster.Cluster) (counts []int) {
	for _, node := range c.Nodes() {
		// The pattern is valid.
		found, _ := filepath.Glob(filepath.Join(node.Dir(), "groups", "*", "*.snap"))
		counts = append(counts, len(found))
	}
	return counts
}

// keepRun keeps what a failed run leaves, or any if asked to, in a directory that it names.
func keepRun(t *testing.T, c *cluster.Cluster, workload *clients.Workload, timeline nemesis.Timeline) {
	t.Helper()
	t.Cleanup(func() {
		if !t.Failed() && !*flags.keep {
			return
		}
		dir, err := os.MkdirTemp("", "ursula-history-")
		if err == nil {
			err = keep(dir, c, workload, timeline)
		}
		t.Logf("faults:\n%v\nhistory, timeline and servers' output are kept in %s (%v)", timeline, dir, err)
	})
}

func keep(dir string, c *cluster.Cluster, workload *clients.Workload, timeline nemesis.Timeline) error {
	for _, node := range c.All() {
		path := filepath.Join(dir, fmt.Sprintf("node%d.log", node.ID))
		if err := os.WriteFile(path, []byte(node.Output()), 0o600); err != nil {
			return err
		}
		for name, from := range map[string]string{
			"stacks.txt": "/debug/pprof/goroutine?debug=2", "metrics.txt": "/metrics", "cluster.json": "/v1/cluster",
		} {
			if err := keepAnswer(filepath.Join(dir, fmt.Sprintf("node%d-%s", node.ID, name)), node.AdminURL()+from); err != nil {
				return err
			}
		}
	}
	if err := os.WriteFile(filepath.Join(dir, "timeline.txt"), []byte(timeline.String()), 0o600); err != nil {
		return err
	}
	file, err := os.Create(filepath.Join(dir, "history.jsonl"))
	if err != nil {
		return err
	}
	defer file.Close()
	h, _ := workload.History()
	return h.Write(file)
}

// keepAnswer writes what a node's admin port says, or why it does not.
func keepAnswer(path, url string) error {
	client := http.Client{Timeout: 5 * time.Second}
	response, err := client.Get(url)
	if err != nil {
		return os.WriteFile(path, []byte(err.Error()), 0o600)
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	return errors.Join(err, os.WriteFile(path, body, 0o600))
}
