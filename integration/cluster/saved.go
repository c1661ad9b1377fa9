package cluster

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"ursula/integration/lib/s3server"
)

// A saved cluster is a directory with these entries, and each node's data directory under its id.
const (
	savedAddresses = "addresses" // Config.Advertised, one on each line
	savedStore     = "bucket"    // the objects in S3; absent without S3
)

func savedNode(dir string, id int) string { return filepath.Join(dir, strconv.Itoa(id)) }

// Save copies the data of a stopped cluster into a directory, for Load. The cluster needs
// Config.Advertised, and its store must be the first of its S3 server.
func (c *Cluster) Save(t testing.TB, dir string) {
	t.Helper()
	for _, node := range c.nodes {
		copyDir(t, node.Dir(), savedNode(dir, node.ID))
	}
	if c.Store != nil {
		copyDir(t, c.Store.Bucket.Dir, filepath.Join(dir, savedStore))
	}
	addresses := strings.Join(c.config.Advertised, "\n") + "\n"
	if err := os.WriteFile(filepath.Join(dir, savedAddresses), []byte(addresses), 0o600); err != nil {
		t.Fatal(err)
	}
}

// Load returns the configuration that starts a saved cluster once, with an S3 server of its own if
// it had one. The nodes' data moves out of dir, which must be a temporary directory. Copies of one
// cluster have the same addresses, so they run one after the other.
func Load(t testing.TB, dir string) Config {
	t.Helper()
	addresses, err := os.ReadFile(filepath.Join(dir, savedAddresses))
	if err != nil {
		t.Fatal(err)
	}
	config := Config{Advertised: strings.Fields(string(addresses)), saved: dir}
	config.Nodes = len(config.Advertised)
	if _, err := os.Stat(filepath.Join(dir, savedStore)); err == nil {
		config.S3 = s3server.Start(t)
	}
	return config
}

func copyDir(t testing.TB, from, to string) {
	t.Helper()
	if err := os.CopyFS(to, os.DirFS(from)); err != nil {
		t.Fatal(err)
	}
}
