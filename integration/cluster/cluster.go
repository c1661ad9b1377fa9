// Package cluster starts several real ursula processes that act as one server, and
// does to them what happens to machines and networks.
//
// It owns the processes (by integration/harness), the addresses under which they
// reach each other, and the network between them: everything that one node sends to
// another passes a proxy of this package, which knows from the source address who
// speaks, and holds each direction of each pair back, slows it, loses pieces of it
// or breaks its connections. What the proxy holds back it delivers after the healing,
// as TCP does with what it has not got acknowledged.
//
// Edges are processes like nodes, numbered after them. What they send to nodes passes the proxies,
// too, in which all edges are one.
//
// Invariants: nodes and clients keep their addresses over restarts; every process,
// mount and connection ends with its test; a fault is never undone by itself.
//
// It does not know what clients do (integration/chaos) nor what is right
// (integration/linear), and it imports nothing of the product.
package cluster

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"ursula/integration/harness"
	"ursula/integration/s3proxy"
	"ursula/integration/s3server"
)

// Config says how to start a cluster. The zero value is three nodes with the
// product's defaults.
type Config struct {
	Nodes     int
	Founders  int                     // of the nodes; the others are launched by Join; 0 means all; 1 begins without flags of a cluster
	Alone     bool                    // one node, started without the flags of a cluster
	Args      []string                // further flags of every node's "ursula serve"
	Edges     int                     // in front of the nodes; Launch does not wait for them either
	EdgeArgs  []string                // further flags of every "ursula edge"
	Binary    string                  // that the nodes are first started with; "" takes the one under test
	Own       func(node int) []string // and of each by itself; nil for none
	S3        *s3server.Server        // has a new Store for the cold objects; nil: the nodes' disks have them
	Seed      uint64                  // of lags and losses
	DiskBytes int64                   // size of each node's own disk; 0 leaves them on the shared one
}

// Cluster is some nodes and the network between them. Its methods are for the test's
// goroutine, except those that are only about addresses.
type Cluster struct {
	Network *Network // nil when the only node is started without cluster flags
	Store   *Store   // nil without Config.S3
	nodes   []*Node
	edges   []*Node

	config    Config
	addresses []string // at which the nodes listen for each other
}

// Start launches all nodes and returns when all are ready.
func Start(t testing.TB, config Config) *Cluster {
	t.Helper()
	c := Launch(t, config)
	c.AwaitReady()
	return c
}

// Launch starts all nodes without waiting for them.
func Launch(t testing.TB, config Config) *Cluster {
	t.Helper()
	c := &Cluster{config: config}
	if config.S3 != nil {
		proxy := s3proxy.Start(t, config.S3)
		c.Store = &Store{Bucket: config.S3.NewStore(t, proxy.URL), Proxy: proxy}
	}
	if config.Alone {
		c.nodes = []*Node{c.start(t, 1, nil)}
	} else {
		c.launch(t, config)
	}
	for range config.Edges {
		c.LaunchEdge(t, config.EdgeArgs...)
	}
	c.watch(t)
	return c
}

// watch has the end of the test look for nodes that have died, before it ends those
// that were launched so far.
func (c *Cluster) watch(t testing.TB) {
	t.Cleanup(func() {
		if err := c.Died(); err != nil {
			t.Error(err)
		}
		for _, node := range c.All() {
			node.ended = true
		}
	})
}

// Nodes are the nodes in the order of their numbers, the first being 1.
func (c *Cluster) Nodes() []*Node { return c.nodes }

// Edges are the edges in the order in which they were launched.
func (c *Cluster) Edges() []*Node { return c.edges }

// All are the nodes and then the edges.
func (c *Cluster) All() []*Node { return slices.Concat(c.nodes, c.edges) }

// Node is the node with that number, from 1, or an edge.
func (c *Cluster) Node(id int) *Node { return c.All()[id-1] }

// URLs are the nodes' public addresses.
func (c *Cluster) URLs() []string { return URLs(c.nodes) }

// URLs are the public addresses of some nodes or edges.
func URLs(nodes []*Node) []string {
	urls := make([]string, len(nodes))
	for i, node := range nodes {
		urls[i] = node.URL()
	}
	return urls
}

// AwaitReady returns when every node and edge is ready.
func (c *Cluster) AwaitReady() {
	for _, node := range c.All() {
		node.AwaitReady()
	}
}

// ErrDied means that a process ended without anybody having ended it.
var ErrDied = errors.New("a node died by itself")

// Died names a node that has ended by itself. One that could not begin on a full disk
// has a reason.
func (c *Cluster) Died() error {
	for _, node := range c.All() {
		if !node.lent && !node.ended && !node.Alive() && !node.gaveUp() {
			return fmt.Errorf("%w: node %d", ErrDied, node.ID)
		}
	}
	return nil
}

// Recover undoes all faults: the network and the store heal, paused nodes go on, disks have
// room, dead nodes are started again. It returns when all nodes are ready.
func (c *Cluster) Recover() {
	if c.Network != nil {
		c.Network.Heal()
	}
	if c.Store != nil {
		c.Store.Proxy.Set()
	}
	for _, node := range c.All() {
		node.recover()
	}
	c.AwaitReady()
}

func (c *Cluster) launch(t testing.TB, config Config) {
	t.Helper()
	count := cmp.Or(config.Nodes, 3)
	for i := range count { // each has a host of its own, by which the network knows it
		c.addresses = append(c.addresses, harness.Address(t, fmt.Sprintf("127.0.0.%d", 11+i)))
	}
	c.Network = NewNetwork(t, config.Seed, c.addresses...)
	founders := make([]int, cmp.Or(config.Founders, count))
	for i := range founders {
		founders[i] = i + 1
	}
	for _, id := range founders {
		c.nodes = append(c.nodes, c.start(t, id, c.flags(id, founders)))
	}
}

// Join launches the next node that is no founder, without waiting for it. It has
// somebody to ask, who must be told to let it in.
func (c *Cluster) Join(t testing.TB) *Node {
	t.Helper()
	id := len(c.nodes) + 1
	node := c.start(t, id, c.flags(id, []int{1, id}))
	c.nodes = append(c.nodes, node)
	c.watch(t)
	return node
}

// flags makes a process a member. Peers are told the addresses of the network's
// proxies.
func (c *Cluster) flags(id int, peers []int) []string {
	list := make([]string, len(peers))
	for i, peer := range peers {
		list[i] = fmt.Sprintf("%d=%s", peer, c.Network.Address(peer))
	}
	return []string{
		"--node-id", fmt.Sprint(id), "--cluster-listen", c.addresses[id-1], "--peers", strings.Join(list, ","),
	}
}

func (c *Cluster) start(t testing.TB, id int, flags []string) *Node {
	t.Helper()
	config, disk := &c.config, t.TempDir()
	if config.DiskBytes > 0 {
		mountDisk(t, disk, config.DiskBytes)
	}
	if config.Own != nil {
		flags = append(flags, config.Own(id)...)
	}
	first, env := c.Store.use(config.Args)
	args := append(flags, first...)
	if config.Founders != 1 || id != 1 {
		first = args
	}
	server := harness.Launch(t, harness.Config{Dir: filepath.Join(disk, "data"), Args: first, Env: env, Binary: config.Binary})
	return &Node{Server: server, ID: id, t: t, network: c.Network, disk: disk, args: args}
}

// LaunchEdge launches an edge with further flags of "ursula edge", without waiting for it. It is told
// where all nodes are, and reads cold objects from the cluster's store if there is one. Its number
// comes after those of all nodes and edges so far.
func (c *Cluster) LaunchEdge(t testing.TB, args ...string) *Node {
	t.Helper()
	args, env := c.Store.use(args)
	server := harness.Launch(t, harness.Config{Nodes: c.edgeNodes(), Args: args, Env: env})
	edge := &Node{Server: server, ID: len(c.nodes) + len(c.edges) + 1, t: t, args: args}
	c.edges = append(c.edges, edge)
	c.watch(t)
	return edge
}

// StartEdge is LaunchEdge that returns when the edge is ready.
func (c *Cluster) StartEdge(t testing.TB, args ...string) *Node {
	t.Helper()
	edge := c.LaunchEdge(t, args...)
	edge.AwaitReady()
	return edge
}

// edgeNodes is what an edge is told of the nodes.
func (c *Cluster) edgeNodes() string {
	addresses := make([]string, len(c.nodes))
	for i, node := range c.nodes {
		addresses[i] = c.Network.Address(node.ID)
	}
	return strings.Join(addresses, ",")
}

// Store keeps the cold objects of all nodes in S3, behind a proxy that can make it fail.
type Store struct {
	Bucket s3server.Store
	Proxy  *s3proxy.Proxy
}

// use adds what lets a node use the store, if there is one, to its flags.
func (s *Store) use(flags []string) (args, env []string) {
	if s == nil {
		return flags, nil
	}
	return slices.Concat(s.Bucket.Serve(), flags), s.Bucket.Env
}

// Configure sets the flags of a node's next start: it is a member that knows the given peers, or
// standalone without any. It uses the cluster's current Store.
func (c *Cluster) Configure(id int, peers []int, extra ...string) {
	var args []string
	if len(peers) > 0 {
		args = c.flags(id, peers)
	}
	common, _ := c.Store.use(c.config.Args)
	node := c.Node(id)
	node.args = append(append(args, common...), extra...)
	node.WithArgs(node.args...)
}
