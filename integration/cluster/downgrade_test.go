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
// feature version until all three run this build. Then no member can go back.
func TestAnUpgradeIsRolledBackAndResumed(t *testing.T) {
	t.Parallel()
	const newest = 6 // the feature version of this build
	for _, from := range []struct {
		name, program string
		version       uint64
		conditional   int // the status of an append with an unmet If-Match, which needs feature version 2
	}{
		{"0.2", harness.Release(t, harness.SecondRelease), 1, http.StatusServiceUnavailable},
		{"0.3", harness.Release(t, harness.ThirdRelease), 2, http.StatusPreconditionFailed},
		{"0.4", harness.Release(t, harness.FourthRelease), 4, http.StatusPreconditionFailed},
		{"0.5", harness.Release(t, harness.FifthRelease), 5, http.StatusPreconditionFailed},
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
			awaitVersion := func(id int, earlier string) {
				awaitVerdict(t, c.Node(id), fmt.Sprintf(`"feature_version": %d`, from.version), "--json")
				const verdict = "feature version %d; version %d waits for nodes that are down or not upgraded: %s\n"
				awaitVerdict(t, c.Node(id), fmt.Sprintf(verdict, from.version, newest, earlier))
			}
			current := os.Getenv(harness.BinaryVar)
			step(current, 1)
			step(current, 2)
			awaitVersion(1, "3")
			step(from.program, 2)
			step(from.program, 1)
			step(current, 3)
			awaitVersion(3, "1, 2")
			step(current, 2)
			c.Node(1).Kill()
			awaitConditional(t, c.Node(3), from.conditional)
			step(current, 1)
			awaitVerdict(t, c.Node(1), fmt.Sprintf(`"feature_version": %d`, newest), "--json")
			awaitConditional(t, c.Node(3), http.StatusPreconditionFailed)
			measure(t, writers, 3)
			for _, w := range writers {
				w.require(t, c)
			}
			requireEqualReplicas(t, c)

			for _, node := range c.Nodes() {
				node.Kill()
				node.WithBinary(from.program).Relaunch()
				if status := node.Wait(t.Context()); status == 0 || !strings.Contains(node.LastOutput(), "node.json has version 8") {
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

// TestAClusterReturnsToARelease upgrades all members and rolls them back, which works while the formats are the same.
func TestAClusterReturnsToARelease(t *testing.T) {
	t.Parallel()
	for _, release := range harness.ReleasesFrom(6) {
		t.Run(release.Name, func(t *testing.T) { upgradeAndReturn(t, harness.Release(t, release.Commit)) })
	}
}

func upgradeAndReturn(t *testing.T, release string) {
	harness.Parallel(t)
	c := Start(t, Config{Args: smallFlags(), Binary: release})
	writers := scribes(t, c, 4, 100)
	for _, program := range []string{os.Getenv(harness.BinaryVar), release} {
		for _, node := range c.Nodes() {
			node.Kill()
			node.WithBinary(program)
			node.Restart()
			node.AwaitReady()
			measure(t, writers, 3)
		}
		awaitVerdict(t, c.Node(1), "\nhealthy\n")
	}
	for _, w := range writers {
		w.require(t, c)
	}
	requireEqualReplicas(t, c)
}
