// Package cluster runs a cluster of real ursula processes, and injects machine and network faults.
//
// All traffic between nodes passes through a proxy, which identifies the sender by its source
// address or, on a system that has only 127.0.0.1, by the node id in its handshake. For each
// direction of each pair, it can block or delay traffic, simulate packet loss, or reset
// connections. Blocked data is delivered after the link heals, as TCP would retransmit it.
//
// Edges are numbered after the nodes. Their traffic also passes through the proxies, which treat
// all edges as one host.
//
// Invariants: nodes and clients keep their addresses across restarts; every process, mount and
// connection ends with its test; a fault lasts until it is removed.
//
// The workload is in integration/chaos, and the checker in integration/lib/linear. The package
// imports no product code.
package cluster

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/s3proxy"
	"ursula/integration/lib/s3server"
)

// Config describes a cluster. The zero value is three nodes with default settings.
type Config struct {
	Nodes int
	// InitialMembers is the number of initial members; 0 means all nodes. Join launches the others.
	// A single one starts standalone.
	InitialMembers int
	Alone          bool     // one node, started without the flags of a cluster
	Args           []string // further flags of every node's "ursula serve"
	// Edges is the number of edges in front of the nodes. Launch does not wait for them.
	Edges    int
	EdgeArgs []string // further flags of every "ursula edge"
	// Binary is the program for the nodes' first start; "" means the one under test.
	Binary string
	Own    func(node int) []string // returns further flags for one node; may be nil
	// Host returns the loopback address of one node's public port; may be nil.
	Host func(node int) string
	// S3 hosts a new object store; if nil, cold objects stay on the nodes' disks.
	S3        *s3server.Server
	Versioned bool   // version the object store; S3 must support it
	Seed      uint64 // seed for network delays and losses
	// DiskBytes is the size of each node's own disk; 0 leaves them on the shared one.
	DiskBytes int64
	// Advertised has the address at which the others reach each node, which the member list
	// records. By default, the kernel chooses free ports. See harness.Reserve.
	Advertised []string

	saved string // the directory of a saved cluster to start from; see Load
}

// Cluster is a set of nodes and their network. Except for address lookups, its methods must be
// called from the test's goroutine.
type Cluster struct {
	Network *Network // nil when the only node is started without cluster flags
	Store   *Store   // nil without Config.S3
	nodes   []*Node
	edges   []*Node

	config    Config
	addresses []string // the nodes' peer listen addresses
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
		if config.Versioned {
			config.S3.KeepVersions(t, c.Store.Bucket)
		}
		if config.saved != "" {
			config.S3.Upload(t, c.Store.Bucket, filepath.Join(config.saved, savedStore))
		}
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

// watch registers a check for unexpected exits, which runs before the cleanup of the nodes launched
// so far.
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

// Nodes returns the nodes in the order of their ids, which start at 1.
func (c *Cluster) Nodes() []*Node { return c.nodes }

// Edges returns the edges in launch order.
func (c *Cluster) Edges() []*Node { return c.edges }

// All returns the nodes followed by the edges.
func (c *Cluster) All() []*Node { return slices.Concat(c.nodes, c.edges) }

// Node returns the node or edge with the given id.
func (c *Cluster) Node(id int) *Node { return c.All()[id-1] }

// URLs returns the nodes' public addresses.
func (c *Cluster) URLs() []string { return URLs(c.nodes) }

// URLs returns the public addresses of some nodes or edges.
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

// ErrDied means that a process exited unexpectedly.
var ErrDied = errors.New("a node died by itself")

// Died returns ErrDied if a node has exited unexpectedly. A failure to start on a full disk is
// expected.
func (c *Cluster) Died() error {
	for _, node := range c.All() {
		if !node.delegated && !node.ended && !node.Alive() && !node.failedOnFullDisk() {
			return fmt.Errorf("%w: node %d", ErrDied, node.ID)
		}
	}
	return nil
}

// Recover heals the network and the object store, resumes paused nodes, frees full disks and
// restarts dead nodes. It returns when all nodes are ready.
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
	ownHosts := hasOwnHosts(count)
	for node := 1; node <= count; node++ {
		host := sharedHost
		if ownHosts {
			host = ownHost(node)
		}
		c.addresses = append(c.addresses, harness.Address(t, host))
	}
	c.Network = NewNetwork(t, config.Seed, c.addresses, config.Advertised)
	initial := make([]int, cmp.Or(config.InitialMembers, count))
	for i := range initial {
		initial[i] = i + 1
	}
	for _, id := range initial {
		c.nodes = append(c.nodes, c.start(t, id, c.flags(id, initial)))
	}
}

// Join launches the next node with node 1 as its peer, and does not wait for it. The caller must
// add it to the member list.
func (c *Cluster) Join(t testing.TB) *Node {
	t.Helper()
	id := len(c.nodes) + 1
	node := c.start(t, id, c.flags(id, []int{1, id}))
	c.nodes = append(c.nodes, node)
	c.watch(t)
	return node
}

// flags returns a member's cluster flags. The peer addresses are those of the proxies.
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
	if slices.Contains(args, "--cluster-cert") { // TLS hides the handshake from the proxies
		requireOwnHosts(t, len(c.addresses))
	}
	if config.InitialMembers != 1 || id != 1 {
		first = args
	}
	server := harness.Config{Dir: filepath.Join(disk, "data"), Args: first, Env: env, Binary: config.Binary}
	if config.saved != "" {
		if err := os.Rename(savedNode(config.saved, id), server.Dir); err != nil {
			t.Fatal(err)
		}
	}
	if config.Host != nil {
		server.Host = config.Host(id)
	}
	return &Node{Server: harness.Launch(t, server), ID: id, t: t, network: c.Network, disk: disk, args: args}
}

// LaunchEdge starts an edge with further flags of "ursula edge", and does not wait for it. The edge
// gets the next free id, the addresses of all nodes, and the cluster's object store if there is
// one.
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

// edgeNodes returns the node addresses for an edge.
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

// use returns flags extended by those of the store, and the store's environment. s may be nil.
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
