// Package sim runs a whole cluster in one process, inside a testing/synctest bubble: real
// servers on a simulated network, disks and object store. A seed chooses the topology, the
// settings, the faults and the workload. See DESIGN.md.
//
// Below integration, only this package and those below it import the product.
package sim

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"ursula/cmd/ursula/config"
	"ursula/cmd/ursula/server"
	"ursula/core/objstore/dirstore"
	"ursula/core/storage/vfs/faultfs"
	"ursula/integration/sim/exact"
)

// Cluster is a set of servers and their simulated environment. Run creates it. It is safe for
// concurrent use.
type Cluster struct {
	Plan Plan
	Dir  string // directory for files that explain a failure; removed after a success

	// program is what the machines run. A test may replace it before it starts any.
	program func(context.Context, server.Environment, config.Config, *slog.Logger, io.Writer) error

	order    *exact.Schedule
	points   points
	seams    seams
	watch    *watch
	network  *network
	clients  *host
	stores   stores
	suspects suspicions
	log      io.Writer // log of all servers
	schedule io.Writer // output of Logf
	// episode has an element during an episode of faults, and while Quiet holds.
	episode   chan struct{}
	injecting atomic.Bool    // fault injection is active
	splitting atomic.Bool    // see Split
	running   sync.WaitGroup // the processes
	// logged is called for each line that a server logs; may be nil.
	logged atomic.Pointer[func(line []byte)]

	disturbsCommands atomic.Bool // see runCommand

	mu        sync.Mutex
	random    *rand.Rand // source of latencies
	servers   []*Server
	added     int
	counts    map[string]int
	features  map[string]bool // whether the plan's mix has them
	failures  []error
	figures   []string
	fullDisks [][2]time.Time // the start and end of each interval
	checks    []func() error
}

func newCluster(p Plan, dir string, order *exact.Schedule, log, schedule io.Writer) *Cluster {
	c := &Cluster{
		Plan:     p,
		Dir:      dir,
		order:    order,
		network:  newNetwork(p.Rand("network"), p.NetworkLatency),
		log:      log,
		schedule: schedule,
		stores:   stores{byURL: make(map[string]*dirstore.Store), faults: make(map[*func(StoreRequest) StoreFault]struct{})},
		suspects: suspicions{sound: make(map[*Server]bool)},
		episode:  make(chan struct{}, 1),
		random:   p.Rand("latency"),
		counts:   make(map[string]int),
		features: make(map[string]bool),
	}
	c.program, c.watch = server.RunIn, newWatch(c)
	c.network.order = order
	c.network.intercept(c.seams.fateOf)
	c.clients = c.network.boot(netip.MustParseAddr("127.0.0.1"))
	for range p.Nodes {
		c.AddNode().FeatureVersion = p.FeatureVersion
	}
	for _, s := range c.servers {
		s.Config.Cluster.Peers = c.peers()
		if p.Nodes == 1 {
			s.Config.Cluster.Listen, s.Config.Cluster.Peers = "", ""
		}
	}
	for range p.Edges {
		c.AddEdge()
	}
	return c
}

// AddNode adds a machine with an empty disk, whose peers are itself and all other nodes. It
// neither starts the server nor adds it to the member list.
func (c *Cluster) AddNode() *Server {
	s := c.add("n")
	s.Config.Cluster.NodeID, s.Config.Cluster.Listen = s.ID, s.address(clusterPort)
	s.Config.Cluster.Peers = c.peers()
	return s
}

// AddEdge adds an edge that knows all present nodes, and does not start it.
func (c *Cluster) AddEdge() *Server {
	var nodes []string
	for _, n := range c.Nodes() {
		nodes = append(nodes, n.address(clusterPort))
	}
	s := c.add("e")
	s.Config.Nodes = strings.Join(nodes, ",")
	return s
}

func (c *Cluster) add(kind string) *Server {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.added++
	id := fmt.Sprint(kind, c.added)
	s := &Server{
		ID: id, Config: c.Plan.configOf(id), cluster: c, edge: kind == "e",
		ip: netip.AddrFrom4([4]byte{10, 0, byte(c.added >> 8), byte(c.added)}), files: faultfs.New(), reserved: make(chan struct{}, 1),
	}
	s.Config.Listen, s.Config.AdminListen, s.Config.Data = s.address(publicPort), s.address(adminPort), "/data"
	c.servers = append(c.servers, s)
	return s
}

func (c *Cluster) peers() config.Peers {
	var peers []string
	for _, s := range c.Nodes() {
		peers = append(peers, s.ID+"="+s.address(clusterPort))
	}
	return config.Peers(strings.Join(peers, ","))
}

// Remove kills a server and forgets it.
func (c *Cluster) Remove(s *Server) {
	s.Kill()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.servers = slices.DeleteFunc(c.servers, func(other *Server) bool { return other == s })
}

// Servers returns the nodes and edges in the order in which they were added.
func (c *Cluster) Servers() []*Server {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.servers)
}

// Nodes returns the servers that store data.
func (c *Cluster) Nodes() []*Server {
	return slices.DeleteFunc(c.Servers(), func(s *Server) bool { return s.edge })
}

// Edges returns the other servers.
func (c *Cluster) Edges() []*Server {
	return slices.DeleteFunc(c.Servers(), func(s *Server) bool { return !s.edge })
}

// Start starts all servers that do not run, and waits until all are ready.
func (c *Cluster) Start(ctx context.Context) error {
	for _, s := range c.Servers() {
		s.Start()
	}
	for _, s := range c.Servers() {
		if err := s.AwaitReady(ctx); err != nil {
			return err
		}
	}
	return nil
}

// Client returns an HTTP client with connections of its own and without a timeout.
func (c *Cluster) Client() *http.Client {
	t := &http.Transport{
		DialContext:         func(ctx context.Context, _, address string) (net.Conn, error) { return c.clients.Dial(ctx, address) },
		MaxIdleConnsPerHost: 16, DisableCompression: true,
	}
	return &http.Client{Transport: t}
}

// Listen opens a port on the clients' machine, which servers reach at 127.0.0.1.
func (c *Cluster) Listen(port uint16) (net.Listener, error) {
	return c.clients.Listen(netip.AddrPortFrom(c.clients.ip, port).String())
}

// Logf adds a line to the schedule and to the servers' log.
func (c *Cluster) Logf(format string, args ...any) {
	line := time.Now().UTC().Format(timeLayout) + " " + fmt.Sprintf(format, args...) + "\n"
	io.WriteString(c.schedule, line)
	io.WriteString(c.log, line)
}

// Report adds a measurement to the simulation's Result. Only the simulation's own goroutine may
// call it.
func (c *Cluster) Report(format string, args ...any) {
	c.figures = append(c.figures, fmt.Sprintf(format, args...))
}

// tracef adds a line to the servers' log only.
func (c *Cluster) tracef(format string, args ...any) {
	fmt.Fprintf(c.log, "%s %s\n", time.Now().UTC().Format(timeLayout), fmt.Sprintf(format, args...))
}

const timeLayout = "15:04:05.000000"

// Fail records a failure. The simulation goes on, but injects no more faults.
func (c *Cluster) Fail(err error) {
	c.Logf("FAIL: %v", err)
	fmt.Println("FAIL:", err) // now, because a panic may follow
	c.mu.Lock()
	defer c.mu.Unlock()
	c.failures = append(c.failures, err)
}

// Failed reports whether Fail was called.
func (c *Cluster) Failed() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.failures) > 0
}

// Count adds to a statistic that is summed over all seeds.
func (c *Cluster) Count(name string, n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.counts[name] += n
}

// After registers a check that runs after the bubble, where timeouts use the real clock.
func (c *Cluster) After(check func() error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.checks = append(c.checks, check)
}

// draw returns a duration between usual and twice that.
func (c *Cluster) draw(usual time.Duration) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return usual + time.Duration(c.random.Int64N(int64(usual)+1))
}

func (c *Cluster) syncTime() time.Duration {
	if c.Plan.ExactSyncs {
		return c.Plan.SyncLatency
	}
	return c.draw(c.Plan.SyncLatency)
}

func (c *Cluster) intN(n int) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.random.IntN(n)
}

// close stops everything. The clock of a bubble stops when its first goroutine returns, so
// it waits for the timers of whatever is still ending.
func (c *Cluster) close() {
	for _, s := range c.Servers() {
		s.Kill()
	}
	c.clients.kill(false)
	c.running.Wait()
	time.Sleep(patience)
}

// sleep reports whether d passed before ctx ended.
func sleep(ctx context.Context, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-ctx.Done():
		return false
	case <-timer.C:
		return true
	}
}
