package cluster

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"strings"
	"testing"

	"ursula/integration/harness"
	"ursula/integration/wire"
)

// TestAnUpgradeIsRolledBackAndResumed upgrades two members, rolls them back, and upgrades the third. The cluster keeps its
// feature version until all three run this build, and no member can go back after that.
func TestAnUpgradeIsRolledBackAndResumed(t *testing.T) {
	t.Parallel()
	for _, from := range []struct {
		name, program string
		version       uint64
		conditional   int // the status of an append with an unmet If-Match, which needs feature version 2
	}{
		{"0.2", harness.Release(t, harness.SecondRelease), 1, http.StatusServiceUnavailable},
		{"0.3", harness.Release(t, harness.LastRelease), 2, http.StatusPreconditionFailed},
	} {
		t.Run(from.name, func(t *testing.T) {
			harness.Parallel(t)
			c := Start(t, Config{Args: smallFlags(), Binary: from.program})
			writers := scribes(t, c, 4, 100)
			step := func(program string, id int) {
				node := c.Node(id)
				node.Kill()
				node.WithBinary(program)
				node.Restart()
				node.AwaitReady()
				measure(t, writers, 3)
			}
			current := os.Getenv(harness.BinaryVar)
			step(current, 1)
			step(current, 2)
			awaitVerdict(t, c.Node(1), "waits for nodes that are down or not upgraded: 3\n")
			step(from.program, 2)
			step(from.program, 1)
			step(current, 3)
			awaitVerdict(t, c.Node(3), fmt.Sprintf("feature version %d; version 4 waits for nodes that are down or not upgraded: 1, 2\n", from.version))
			step(current, 2)
			c.Node(1).Kill()
			awaitConditional(t, c.Node(3), from.conditional)
			step(current, 1)
			awaitVerdict(t, c.Node(1), `"feature_version": 4`, "--json")
			awaitConditional(t, c.Node(3), http.StatusPreconditionFailed)
			measure(t, writers, 3)
			for _, w := range writers {
				w.require(t, c)
			}
			requireEqualReplicas(t, c)

			for _, node := range c.Nodes() {
				node.Kill()
				node.WithBinary(from.program).Relaunch()
				if status := node.Wait(t.Context()); status == 0 || !strings.Contains(node.LastOutput(), "node.json has version 6") {
					t.Errorf("release %s on the directory of node %d: exit status %d\n%s", from.name, node.ID, status, node.LastOutput())
				}
			}
		})
	}
}

// awaitConditional appends with If-Match once the stream's group has a leader.
func awaitConditional(t *testing.T, node *Node, want int) {
	t.Helper()
	if reply, err := wire.NewPatient(node.URL()).Create(t.Context(), "conditional", nil); err != nil || !reply.OK() {
		t.Fatal(reply, err)
	}
	harness.Await(t, func(ctx context.Context) error {
		reply, err := wire.New(node.URL()).Append(ctx, "conditional", []byte("x"), wire.Field{Name: "If-Match", Value: `"other"`})
		if err == nil && reply.Status != want {
			err = fmt.Errorf("an append with If-Match: %v, want status %d: %w", reply, want, errNotYet)
		}
		return err
	})
}
