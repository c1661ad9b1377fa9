package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"testing"
	"time"

	"ursula/integration/lib/harness"
)

// TestADiskThatWasSetBackIsRefused puts an earlier copy in the place of a node's directory,
// as a restored snapshot of a volume would be. The node has helped to commit what the copy
// lacks, so it must not vote with it: not under the nodes that counted on it, and not after
// these were restarted.
func TestADiskThatWasSetBackIsRefused(t *testing.T) {
	harness.Parallel(t)
	c, writers := startWritten(t, 1000, 20)
	node := c.Node(3)
	node.Kill()
	copies := copyDirectory(t, node)
	node.Restart() // with all that it had: nobody minds
	awaitCaughtUp(t, c, node)
	measure(t, writers, 20)
	written := time.Now()
	measure(t, writers, 5) // so that the others save once more

	awaitSameMemory(t, c, node, written)
	node.Kill()
	restore(t, node, copies)
	requireRefusal(t, node, "knows a later state of this data directory", "ursula ctl cluster replace 3=")
	for id := 1; id <= 2; id++ { // either of them knows it alone
		c.Node(id).Kill()
		requireRefusal(t, node, "knows a later state of this data directory")
		c.Node(id).Restart()
	}
	for id := 1; id <= 2; id++ {
		stop(t, c.Node(id))
		c.Node(id).Restart()
	}
	requireRefusal(t, node, "knows a later state of this data directory")
	measure(t, writers, 5)

	replace(t, c, node)
	requireWithout(t, c, writers, c.Node(2))
}

// TestAllDisksAreSetBackTogether restores one backup of all nodes.
func TestAllDisksAreSetBackTogether(t *testing.T) {
	harness.Parallel(t)
	c := Start(t, Config{Args: smallFlags()})
	measure(t, scribes(t, c, 4, 1000), 20)
	var copies []string
	for _, node := range c.Nodes() {
		stop(t, node)
	}
	for _, node := range c.Nodes() {
		copies = append(copies, copyDirectory(t, node))
		node.Relaunch()
	}
	measure(t, scribes(t, c, 4, 1000), 20)
	for _, node := range c.Nodes() {
		stop(t, node)
	}
	for i, node := range c.Nodes() {
		restore(t, node, copies[i])
		node.Relaunch()
	}
	for _, node := range c.Nodes() {
		node.AwaitReady()
	}
	measure(t, scribes(t, c, 4, 1000), 5)
	verify(t, c)
}

// stop ends a node in order.
func stop(t *testing.T, node *Node) {
	t.Helper()
	node.Terminate()
	ctx, cancel := context.WithTimeout(t.Context(), untilAnswered)
	defer cancel()
	if code := node.Wait(ctx); code != 0 {
		t.Fatalf("node %d ended with %d", node.ID, code)
	}
}

// awaitSameMemory returns when the other nodes have saved the same of what the node's disk has
// acknowledged, after a time.
func awaitSameMemory(t *testing.T, c *Cluster, node *Node, after time.Time) {
	t.Helper()
	identity := map[string]any{}
	readJSON(t, filepath.Join(node.Dir(), "node.json"), &identity)
	harness.Await(t, func(context.Context) error {
		var known [2]map[string]any
		for i := range known {
			file := filepath.Join(c.Node(i+1).Dir(), "acknowledged.json")
			if info, err := os.Stat(file); err != nil || !info.ModTime().After(after) {
				return errors.Join(err, fmt.Errorf("node %d has not saved since the writes", i+1))
			}
			readJSON(t, file, &known[i])
		}
		disk := fmt.Sprint(identity["disk"])
		if known[0][disk] == nil || !reflect.DeepEqual(known[0][disk], known[1][disk]) {
			return errors.New("the nodes know different things of the disk")
		}
		return nil
	})
}

// readJSON decodes a file, if there is one.
func readJSON(t *testing.T, name string, into any) {
	t.Helper()
	content, err := os.ReadFile(name)
	if err == nil {
		err = json.Unmarshal(content, into)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		t.Fatal(err)
	}
}

func copyDirectory(t *testing.T, node *Node) string {
	t.Helper()
	to := filepath.Join(t.TempDir(), "copy")
	if err := os.CopyFS(to, os.DirFS(node.Dir())); err != nil {
		t.Fatal(err)
	}
	return to
}

func restore(t *testing.T, node *Node, from string) {
	t.Helper()
	empty(t, node)
	if err := os.CopyFS(node.Dir(), os.DirFS(from)); err != nil {
		t.Fatal(err)
	}
}
