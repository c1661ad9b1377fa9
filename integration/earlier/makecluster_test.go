package earlier

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"ursula/integration/cluster"
	"ursula/integration/lib/harness"
	"ursula/integration/lib/s3server"
	"ursula/integration/lib/wire"
)

const (
	// clusterGroups is so many that the streams of fillCluster leave some groups idle.
	clusterGroups = 12
	// Each archived cluster has ports of its own. They are below those that kernels choose from.
	firstPort       = 11000
	portsPerCluster = 5
)

// makeClusters archives three stopped clusters of a release.
func makeClusters(t *testing.T, release, previous harness.Released) {
	program := harness.Release(t, release.Name)
	t.Run("disk", func(t *testing.T) {
		c := found(t, cluster.Config{Nodes: 3, Binary: program}, clusterGroups)
		forceSnapshots(t, c)
		c.Node(3).Kill() // so that it lacks the last writes
		archiveCluster(t, c, release.Name+"-disk", (*cluster.Node).Kill)
	})
	t.Run("s3", func(t *testing.T) {
		c := found(t, cluster.Config{Nodes: 3, Binary: harness.Release(t, previous.Name), S3: s3server.Start(t)}, clusterGroups)
		upgradeCluster(t, c, release)
		archiveCluster(t, c, release.Name+"-s3", (*cluster.Node).Terminate)
	})
	t.Run("split", func(t *testing.T) {
		c := found(t, cluster.Config{Nodes: 4, Binary: program, S3: s3server.Start(t)}, 8)
		awaitSplits(t, c)
		archiveCluster(t, c, release.Name+"-split", (*cluster.Node).Kill)
	})
}

// found starts a cluster, and writes the first folder of streams. Some of their bytes are flushed.
func found(t *testing.T, config cluster.Config, groups int) *cluster.Cluster {
	t.Helper()
	port := firstPort + portsPerCluster*len(archivesIn(clustersDir))
	for i := range config.Nodes {
		config.Advertised = append(config.Advertised, fmt.Sprint("127.0.0.1:", port+i))
	}
	config.Args = append(clusterFlags(), "--groups", fmt.Sprint(groups), "--flush-at", "0.01")
	c := cluster.Start(t, config)
	writer{t, patient(c.Node(1)), inBucket}.fillCluster()
	return c
}

// forceSnapshots fills the journals until each node has a Raft snapshot. A scrub would be quicker,
// but sends a command to every group.
func forceSnapshots(t *testing.T, c *cluster.Cluster) {
	t.Helper()
	w := writer{t, patient(c.Node(1)), inBucket}
	w.create("filler", "")
	for slices.ContainsFunc(c.Nodes(), lacksSnapshots) {
		w.append("filler", strings.Repeat(".", 500<<10))
	}
	w.must(w.client.Delete(t.Context(), inBucket+"filler"))
}

func lacksSnapshots(node *cluster.Node) bool {
	// The pattern is valid.
	snapshots, _ := filepath.Glob(filepath.Join(node.Dir(), "groups", "*", "*.snap"))
	return len(snapshots) == 0
}

// clusterStreams are the streams of a folder whose answers an archived cluster records.
func clusterStreams() []string {
	return []string{"text", "json", "large", "produced", "heir", "work/1"}
}

// fillCluster writes only a few streams. The archives of single nodes have all kinds.
func (w writer) fillCluster() {
	w.t.Helper()
	w.create("text", "Hello, stream!", wire.Type("text/plain"))
	w.create("json", `[{"n":1},{"n":2},{"n":3}]`, jsonType)
	w.create("large", strings.Repeat("a line\n", 7000))
	w.create("produced", "")
	for seq := range 3 {
		w.append("produced", fmt.Sprint(seq), wire.Producer("worker", 2, seq)...)
	}
	at := w.create("heir-of", "what a deleted stream had").Next()
	w.create("heir", ", and more", wire.ForkOf(w.folder+"heir-of", at, 0)...)
	w.must(w.client.Delete(w.t.Context(), w.folder+"heir-of"))
	w.subscribe()
	w.awaitLink(w.subscription(), "work/1")
}

// upgradeCluster upgrades node by node. A group that gets no command afterwards keeps its earlier
// feature version.
func upgradeCluster(t *testing.T, c *cluster.Cluster, to harness.Released) {
	t.Helper()
	for _, node := range c.Nodes() {
		replaceProgram(node, harness.Release(t, to.Name))
	}
	awaitFeatureVersion(t, c, to.FeatureVersion)
}

func replaceProgram(node *cluster.Node, program string) {
	node.Kill()
	node.WithBinary(program)
	node.Restart()
}

// awaitSplits waits until each node has its share of four groups, and lacks some of the others.
func awaitSplits(t *testing.T, c *cluster.Cluster) {
	t.Helper()
	harness.Until(t, "the groups are split", func() bool {
		status, err := c.Node(1).Status(t.Context())
		return err == nil && len(status.Groups) >= 4*len(c.Nodes())
	})
	harness.Await(t, c.AwaitSpread)
}

// archiveCluster writes the second folder, records the answers, and stops all nodes at once.
func archiveCluster(t *testing.T, c *cluster.Cluster, name string, stop func(*cluster.Node)) {
	t.Helper()
	w := writer{t, patient(c.Node(1)), onDisk}
	w.fillCluster()
	answers := []answer{w.ask("__ds/jwks.json")}
	for _, w.folder = range []string{inBucket, onDisk} {
		for _, stream := range clusterStreams() {
			answers = append(answers, w.ask(w.folder+stream))
		}
	}
	for _, node := range c.Nodes() {
		stop(node)
	}
	for _, node := range c.Nodes() {
		node.Wait(t.Context())
	}
	dir := t.TempDir()
	c.Save(t, dir)
	save(t, filepath.Join(dir, answersFile), answers)
	pack(t, filepath.Join(clustersDir, name), dir)
}
