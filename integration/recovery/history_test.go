package recovery

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"ursula/integration/lib/wire"
	"ursula/integration/sim"
)

// shape is the kind of cluster of a history.
type shape struct {
	nodes int
	s3    bool
}

func (s shape) String() string {
	if s.s3 {
		return fmt.Sprintf("%d-with-S3", s.nodes)
	}
	return fmt.Sprintf("%d-without-store", s.nodes)
}

// plan makes a small workload reach cold objects, Raft snapshots and the deletion of objects.
func (s shape) plan(seed uint64) sim.Plan {
	p := sim.NewPlan(seed, 0)
	p.Nodes, p.Edges, p.Skew, p.PerNode = s.nodes, 0, 0, 0
	c := &p.Config
	c.Groups, c.SegmentBytes, c.Cluster.ReplaceAfter = 3, 1<<20, 10*time.Minute
	c.Limits.CacheStreams = 2
	c.Hot.Bytes, c.Hot.FlushAt, c.Hot.EvictAt = 16<<20, 0.01, 0.02
	c.Cold.Store.URL, c.Cold.Interval, c.Cold.Grace = "", time.Second, 2*time.Second
	if s.s3 {
		c.Cold.Store.URL = sim.StoreURL
	}
	if s.nodes > 3 {
		c.Groups = 1 // it splits until each node has several
	}
	return p
}

// history is a simulated cluster, its clients and its operator. Each recovered cluster gets the
// machines of the one before it.
type history struct {
	shape
	ledger
	cluster *sim.Cluster
	first   *sim.Server // server on which recovered clusters begin

	store   string   // URL of the current store
	stores  int      // used so far
	backups []backup // backups in the current store, oldest first
	faults  []func() // functions that each end a fault of the network or the store
}

// backup is a named backup, and what it has.
type backup struct {
	name string
	has  outcomes
}

// simulate runs steps on a cluster that has some data, and returns how often each event happened.
func simulate(t *testing.T, s shape, p sim.Plan, steps func(*history)) map[string]int {
	return sim.Run(t, p, func(c *sim.Cluster) error {
		h := &history{shape: s, cluster: c, first: c.Nodes()[0], store: p.Config.Cold.Store.URL}
		h.ledger = ledger{t: failures{c}, random: p.Rand("history"), model: newModel(), count: c.Count}
		h.clients = func() []*wire.Client { return clientsOf(h.living()) }
		var running sync.WaitGroup
		running.Go(func() {
			h.startAll()
			h.work(60)
			h.verifyIntact()
			steps(h)
			c.Count(histories, 1)
		})
		running.Wait()
		h.close()
		return nil
	}).Counts
}

// failures is the reporter of a simulation.
type failures struct{ *sim.Cluster }

func (f failures) Error(args ...any) { f.Fail(errors.New(fmt.Sprint(args...))) }

func (f failures) Fatalf(format string, args ...any) {
	f.Fail(fmt.Errorf(format, args...))
	runtime.Goexit()
}

func (h *history) must(err error) {
	if err != nil {
		h.t.Fatalf("%v", err)
	}
}

func (h *history) coin() bool { return h.random.IntN(2) == 0 }

// shuffled returns the nodes in random order.
func (h *history) shuffled() []*sim.Server {
	nodes := h.cluster.Nodes()
	h.random.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
	return nodes
}

func (h *history) living() []*sim.Server {
	return slices.DeleteFunc(h.cluster.Nodes(), func(n *sim.Server) bool { return !n.Running() })
}

func clientsOf(nodes []*sim.Server) (clients []*wire.Client) {
	for _, node := range nodes {
		clients = append(clients, node.Wire())
	}
	return clients
}

// verifyIntact checks that nothing acknowledged is lost. It returns when all running nodes have it.
func (h *history) verifyIntact() {
	h.verify(h.acknowledged(), "")
	if len(h.living()) > 1 {
		h.must(h.cluster.CompareReplicas())
	}
}

// await returns when a condition holds.
func (h *history) await(what string, holds func() bool) {
	for end := time.Now().Add(timeout); !holds(); time.Sleep(pause) {
		if time.Now().After(end) {
			h.t.Fatalf("timed out waiting until %s", what)
		}
	}
}

// checkpoint waits until the store must have everything that is acknowledged: for an election, and
// for several checkpoint intervals. No request may be open.
func (h *history) checkpoint() {
	time.Sleep(15 * time.Second)
	h.model.secureAcknowledged()
}

// requireStoreUnchanged fails if do creates, changes or deletes an object.
func (h *history) requireStoreUnchanged(do func()) {
	objects := func(url string) map[string][]byte {
		if !h.s3 {
			return nil
		}
		all, err := h.cluster.Objects(url)
		h.must(err)
		return all
	}
	time.Sleep(time.Second) // requests of stopped nodes may still arrive
	url := h.store
	before := objects(url)
	if do(); !maps.EqualFunc(before, objects(url), bytes.Equal) {
		h.t.Fatalf("an object in %s was created, changed or deleted", url)
	}
}

// refused checks the result of a command that must fail for a reason.
func (h *history) refused(reason string, err error) {
	if err == nil || !strings.Contains(err.Error(), reason) {
		h.t.Fatalf("got %v, want a refusal with %q", err, reason)
	}
}

// configure gives a node the usual settings for its next start. Without peers it is standalone.
func (h *history) configure(node *sim.Server, peers ...*sim.Server) {
	node.Config.Cold = h.cluster.Plan.Config.Cold
	node.Config.Cold.Store.URL = h.store
	node.SetPeers(peers...)
}

// peers returns the peers of a node of the whole cluster.
func (h *history) peers() []*sim.Server {
	if h.nodes == 1 {
		return nil
	}
	return h.cluster.Nodes()
}

func (h *history) start(node *sim.Server) {
	node.Start()
	h.must(node.AwaitReady(context.Background()))
}

func (h *history) startAll() { h.must(h.cluster.Start(context.Background())) }

// startRefused starts a node that must exit for a reason, without ever being ready.
func (h *history) startRefused(node *sim.Server, reason string) {
	node.Start()
	h.refused(reason, node.AwaitReady(context.Background()))
}

func (h *history) killAll() {
	for _, node := range h.cluster.Nodes() {
		node.Kill()
	}
}

// stopAll stops the running nodes cleanly, all at once or one after the other.
func (h *history) stopAll() {
	nodes, together := h.living(), h.coin()
	var stopping sync.WaitGroup
	for _, node := range nodes {
		if stopping.Go(node.Stop); !together {
			stopping.Wait()
		}
	}
	stopping.Wait()
	for _, node := range nodes {
		h.must(node.Err())
	}
}

// disks has the disks of a stopped cluster.
type disks map[*sim.Server]*sim.Disk

// of returns the disks of some nodes.
func (d disks) of(nodes ...*sim.Server) (chosen []*sim.Disk) {
	for _, node := range nodes {
		chosen = append(chosen, d[node])
	}
	return chosen
}

// takeDisks kills all nodes and gives them empty disks. Faults of the network and the store end.
func (h *history) takeDisks() disks {
	h.killAll()
	taken := disks{}
	for _, node := range h.cluster.Nodes() {
		taken[node] = node.FS()
		node.Wipe()
	}
	for _, end := range h.faults {
		end()
	}
	h.faults = nil
	return taken
}

// onDisks returns the outcomes in which nothing is lost that the journals on some disks have.
func (h *history) onDisks(survivors []*sim.Disk) outcomes {
	var segments [][]byte
	for _, disk := range survivors {
		for name, content := range sim.Files(disk, "/data/journal") {
			if strings.HasSuffix(name, ".seg") {
				segments = append(segments, content)
			}
		}
	}
	return h.survived(segments)
}

// recoverFrom runs "ctl recover", after a dry run, and starts the new node.
func (h *history) recoverFrom(survivors []*sim.Disk, allowed outcomes, flags ...string) {
	_, _, err := h.cluster.Recover(h.first, survivors, append(flags, "--dry-run")...)
	h.must(err)
	disk, report, err := h.cluster.Recover(h.first, survivors, flags...)
	h.must(err)
	h.startFirst(disk, h.model.renew(allowed), report)
}

// restore runs "ctl restore" and starts the new node.
func (h *history) restore(allowed outcomes, flags ...string) {
	disk, report, err := h.cluster.Restore(h.first, h.store, flags...)
	h.must(err)
	h.startFirst(disk, allowed, report)
}

// startFirst starts the first node of a new cluster as a standalone server, and verifies it. As
// with the default settings, it neither writes a checkpoint nor deletes an object soon.
func (h *history) startFirst(disk *sim.Disk, allowed outcomes, report string) {
	h.model.generation++
	h.configure(h.first)
	h.first.Config.Groups, h.first.Config.Cold.Interval, h.first.Config.Cold.Grace = 0, time.Hour, time.Hour
	h.first.SetFS(disk)
	h.start(h.first)
	h.verify(allowed, report)
}

// grow turns the recovered node into a cluster of the former size. Before that, the streams grow
// past what was lost, and the node may crash and be recovered once more.
func (h *history) grow(old disks) {
	if h.random.IntN(3) == 0 {
		survivors := h.crash(h.load()).of(h.first)
		h.recoverFrom(survivors, h.acknowledged(), h.force()...)
		h.count(recoveredAgain, 1)
	}
	h.work(30)
	if h.coin() {
		h.stopAll()
	} else {
		h.killAll()
	}
	if h.nodes > 1 {
		h.addMembers(old)
	} else {
		h.configure(h.first)
		h.start(h.first)
	}
	h.work(30)
	h.verifyIntact()
}

// addMembers starts the first node as a member and adds the others. An old member tries to join
// first.
func (h *history) addMembers(old disks) {
	others := h.cluster.Nodes()[1:]
	h.configure(h.first, h.first)
	h.start(h.first)
	h.requireExcluded(others[0], old[others[0]])
	for _, node := range others {
		h.configure(node, h.first, node)
		h.must(h.cluster.AddMember(node))
	}
	h.must(h.cluster.AwaitHealthy())
	for _, node := range h.cluster.Nodes() {
		h.configure(node, h.peers()...)
	}
}

// requireExcluded starts a copy of an old member's disk at its old address, where the new cluster
// expects a node with its id.
func (h *history) requireExcluded(node *sim.Server, disk *sim.Disk) {
	_, err := h.cluster.Admin(h.first).Add(context.Background(), node.Peer())
	h.must(err)
	node.SetFS(disk.KillClone())
	h.configure(node, h.peers()...)
	node.Start()
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	err = node.AwaitReady(ctx)
	if said := fmt.Sprint(err, node.Log()); err == nil || !strings.Contains(said, " is of cluster ") && !strings.Contains(said, "must not serve") {
		h.t.Fatalf("old member %s is not turned away: %v", node, err)
	}
	status, err := h.cluster.Admin(h.first).Status(context.Background())
	h.must(err)
	for _, member := range status.Members {
		if member.ID != h.first.ID && (member.State != "joining" || member.Votes > 0) {
			h.t.Fatalf("an old member has joined: %+v", member)
		}
	}
	node.Wipe()
	h.count(turnedAway, 1)
}
