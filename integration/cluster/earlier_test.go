package cluster

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"ursula/integration/lib/archive"
	"ursula/integration/lib/harness"
	"ursula/integration/lib/s3server"
)

// earlier holds the directories of three nodes as the build feaef66 left them, which knew no
// placement. Each address in them is as long as those of this package. To make such a file with
// another build:
//
//	URSULA_TEST_BINARY=PATH go test ./integration/cluster -run TestMakeEarlier -make-earlier
const earlier = "testdata/earlier.tar.gz"

var makeEarlier = flag.Bool("make-earlier", false, "write "+earlier+" with the build under test")

const (
	earlierStreams = 4
	earlierLines   = 60
	earlierBytes   = 1000
)

// TestMakeEarlier writes the file that the next test reads, if it is told to.
func TestMakeEarlier(t *testing.T) {
	if !*makeEarlier {
		t.Skip("needs -make-earlier")
	}
	c := Start(t, Config{Args: append(smallFlags(), "--flush-at", "0.01", "--evict-at", "0.02")})
	writers := scribes(t, c, earlierStreams, earlierBytes)
	measure(t, writers, earlierLines)
	harness.Await(t, func(context.Context) error { return hasObjects(t, c) })
	all := t.TempDir()
	for _, node := range c.Nodes() {
		stop(t, node)
		dir := filepath.Join(all, strconv.Itoa(node.ID))
		err := os.CopyFS(dir, os.DirFS(node.Dir()))
		if err := errors.Join(err, os.WriteFile(filepath.Join(dir, "address"), []byte(c.Network.Address(node.ID)), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	if err := archive.Pack(earlier, all); err != nil {
		t.Fatal(err)
	}
}

// TestAClusterOfAnEarlierBuildGrows starts three nodes on what another build has left, with S3 for
// their cold objects, and lets more join under load until each group is on some of the nodes only.
func TestAClusterOfAnEarlierBuildGrows(t *testing.T) {
	harness.Parallel(t)
	c := Launch(t, Config{Nodes: 7, InitialMembers: 3, S3: s3server.Start(t), Args: smallFlags()})
	inherit(t, c)
	var writers []*scribe
	for i := range earlierStreams {
		writers = append(writers, past(c, fmt.Sprintf("scribed/%d", i), earlierBytes, earlierLines))
	}
	for _, w := range writers {
		w.require(t, c)
	}
	load := drive(t, c, 4)
	for len(c.Nodes()) < 7 {
		grow(t, c)
	}
	harness.Await(t, c.AwaitSpread)
	load.finish(t)
	measure(t, writers, 5)
	for _, w := range writers {
		w.require(t, c)
	}
	requireEqualReplicas(t, c)
}

// grow lets one more node join.
func grow(t *testing.T, c *Cluster) {
	t.Helper()
	id := len(c.Nodes()) + 1
	ctl(t, c.Node(1), "cluster", "add", fmt.Sprintf("%d=%s", id, c.Network.Address(id)), "--no-wait")
	node := c.Join(t)
	harness.Await(t, func(ctx context.Context) error {
		status, err := node.Status(ctx)
		if state := status.state(node); state != "active" {
			err = errors.Join(fmt.Errorf("%w: node %d is %s", errNotActive, id, state), err)
		}
		return err
	})
}

// past is a scribe that has written so many lines to a stream before this test.
func past(c *Cluster, stream string, line, lines int) *scribe {
	s := &scribe{stream: stream, line: line}
	s.meet(c)
	for ; s.count < lines; s.count++ {
		s.written.Write(s.next())
	}
	return s
}

// inherit starts the nodes on the directories in the file, with the addresses of this test in them.
func inherit(t *testing.T, c *Cluster) {
	t.Helper()
	for _, node := range c.Nodes() {
		node.Kill()
		empty(t, node)
	}
	all := t.TempDir()
	if err := archive.Unpack(earlier, all); err != nil {
		t.Fatal(err)
	}
	for _, node := range c.Nodes() {
		if err := os.Rename(filepath.Join(all, strconv.Itoa(node.ID)), node.Dir()); err != nil {
			t.Fatal(err)
		}
	}
	for _, node := range c.Nodes() {
		old, err := os.ReadFile(filepath.Join(node.Dir(), "address"))
		if err != nil {
			t.Fatal(err)
		}
		for _, at := range c.Nodes() {
			move(t, at, old, []byte(c.Network.Address(node.ID)))
		}
	}
	for _, node := range c.Nodes() {
		node.Relaunch()
	}
	c.AwaitReady()
}

// move changes an address in what a node has.
func move(t *testing.T, node *Node, old, by []byte) {
	t.Helper()
	path := filepath.Join(node.Dir(), "members.json")
	members, err := os.ReadFile(path)
	if err == nil {
		err = os.WriteFile(path, bytes.ReplaceAll(members, old, by), 0o600)
	}
	if err := errors.Join(err, node.RewriteJournal(old, by)); err != nil {
		t.Fatal(err)
	}
}
