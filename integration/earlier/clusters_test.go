package earlier

import (
	"context"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"ursula/integration/cluster"
	"ursula/integration/lib/harness"
	"ursula/integration/lib/wire"
)

const clustersDir = "clusters"

func clusterFlags() []string { return []string{"--hot-bytes", "4MiB", "--segment-bytes", "1MiB"} }

// TestClusters starts all nodes of each archived cluster together. Every node answers as the
// release did, the cluster reaches this build's feature version, and every group takes writes. All
// of that outlasts a kill.
func TestClusters(t *testing.T) {
	t.Parallel()
	for _, name := range archivesIn(clustersDir) {
		t.Run(name, func(t *testing.T) {
			harness.Parallel(t)
			c, want := startCluster(t, name)
			requireAtEachNode(t, c, want)
			awaitFeatureVersion(t, c, harness.FeatureVersion)

			w := writer{t: t, client: patient(c.Node(1))}
			for i := range want {
				want[i] = extend(t, w.client, want[i])
			}
			created := w.createInEveryGroup(c)
			w.reportAttempts()
			harness.Await(t, c.CompareReplicas)

			for _, node := range c.Nodes() {
				node.Kill()
			}
			c.Recover()
			requireAtEachNode(t, c, want)
			for _, stream := range created {
				requireProducer(t, w.client, stream)
			}
			w.requireAttempts()
			harness.Await(t, c.CompareReplicas)
		})
	}
}

// startCluster returns a ready cluster, and the answers that its release gave.
func startCluster(t *testing.T, name string) (*cluster.Cluster, []answer) {
	t.Helper()
	dir := unpack(t, filepath.Join(clustersDir, name))
	config := cluster.Load(t, dir)
	config.Args = clusterFlags()
	return cluster.Start(t, config), load(t, filepath.Join(dir, answersFile))
}

// patient returns a client that repeats requests while leaders change.
func patient(node *cluster.Node) *wire.Client { return wire.Over(node.URL(), repeating{}) }

// requireAtEachNode repeats the last append of each producer, and requires the answers.
func requireAtEachNode(t *testing.T, c *cluster.Cluster, want []answer) {
	t.Helper()
	for _, node := range c.Nodes() {
		client := patient(node)
		requireProducer(t, client, inBucket+"produced")
		requireProducer(t, client, onDisk+"produced")
		require(t, client, want)
		if t.Failed() {
			t.Fatalf("node %d answers differently", node.ID)
		}
	}
}

func awaitFeatureVersion(t *testing.T, c *cluster.Cluster, want uint64) {
	t.Helper()
	for _, node := range c.Nodes() {
		harness.Await(t, func(ctx context.Context) error {
			status, err := node.Status(ctx)
			if err == nil && status.FeatureVersion != want {
				err = fmt.Errorf("node %d has feature version %d, want %d", node.ID, status.FeatureVersion, want)
			}
			return err
		})
	}
}

// createInEveryGroup returns streams that it has created with a producer, which a group records
// only once it has been upgraded. Their names are fixed, and reach all groups of every archive.
func (w writer) createInEveryGroup(c *cluster.Cluster) (streams []string) {
	w.t.Helper()
	for i := range 48 {
		w.folder = fmt.Sprintf("new/%d/", i)
		w.createAsProducer()
		streams = append(streams, w.folder+"created/produced")
	}
	harness.Await(w.t, func(ctx context.Context) error {
		status, err := c.Node(1).Status(ctx)
		for _, group := range status.Groups {
			if group.Slots > 0 && group.Streams == 0 {
				return fmt.Errorf("group %d has no stream", group.ID)
			}
		}
		return err
	})
	return streams
}

// reportAttempts claims the job that the release has left in each folder, and reports a failure
// with the worker extension.
func (w writer) reportAttempts() {
	w.t.Helper()
	for _, w.folder = range []string{inBucket, onDisk} {
		c := w.claim(w.subscription())
		report := fmt.Appendf(nil, `{"wake_id":%q,"generation":%d,"done":true,"attempts":[{"stream":%q,"offset":%q,%s}]}`,
			c.WakeID, c.Generation, w.folder+"work/1", c.Streams[0].Acked, failedAttempt)
		reply, err := w.client.Append(w.t.Context(), w.subscription()+"/ack", report, jsonType, wire.Field{Name: "Authorization", Value: "Bearer " + c.Token})
		// A repeated request finds the lease ended.
		if err != nil || !slices.Contains([]int{http.StatusOK, http.StatusConflict}, reply.Status) {
			w.t.Fatalf("%s: %v, %v", w.subscription(), reply, err)
		}
	}
}

func (w writer) requireAttempts() {
	w.t.Helper()
	for _, w.folder = range []string{inBucket, onDisk} {
		if got := string(w.ask(w.subscription()).Body); !strings.Contains(got, failedAttempt) {
			w.t.Errorf("%s lacks the attempt: %s", w.subscription(), got)
		}
	}
}
