// Package enginetest runs engines, alone or as a replicated group, for the tests of raftgroup and
// raftnode. Their stores are in memory or on simulated disks, and package rafttest connects them.
package enginetest

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"ursula/core/replication/group/grouptest"
	"ursula/core/replication/raftgroup"
	"ursula/core/replication/raftgroup/rafttest"
	"ursula/core/stream"
)

// Cluster is one group on several nodes, in the virtual time of a bubble.
type Cluster struct {
	T             *testing.T
	Net           *rafttest.Network
	InitialVoters []string
	Trailing      uint64
	Deaf          bool          // nodes do not hear what they tell themselves
	Hold          chan struct{} // given to the watcher of each new node

	mu    sync.Mutex
	Nodes map[string]*Voter
}

// Voter is a node, which keeps its stores while its process is gone.
type Voter struct {
	ID       string
	Options  raftgroup.Options // the node's stores and observer
	engine   *raftgroup.Engine // nil while its process is gone
	watching *Watcher
	Wrap     func(*rafttest.Transport) raftgroup.Transport // optional
}

// deaf is a transport on which nobody can tell himself anything.
type deaf struct{ *rafttest.Transport }

// Inject never finds room.
func (deaf) Inject(raft.RPC) bool { return false }

// NewCluster starts a group of the given voters, with stores in memory.
func NewCluster(t *testing.T, initialVoters ...string) *Cluster {
	return NewTrailing(t, 1024, initialVoters...)
}

// NewTrailing is a cluster whose logs keep so many entries that a snapshot covers.
func NewTrailing(t *testing.T, trailing uint64, initialVoters ...string) *Cluster {
	c := &Cluster{
		T: t, Net: rafttest.New(1), InitialVoters: initialVoters, Trailing: trailing, Nodes: make(map[string]*Voter),
	}
	c.StartAll()
	return c
}

// StartAll starts the initial voters.
func (c *Cluster) StartAll() {
	for _, id := range c.InitialVoters {
		c.Start(id, c.InitialVoters...)
	}
}

// Start opens a new node with logs in memory; one that is not an initial member waits
// for a leader to add it.
func (c *Cluster) Start(id string, initialVoters ...string) *raftgroup.Engine {
	c.T.Helper()
	store := raft.NewInmemStore()
	v := &Voter{ID: id, watching: &Watcher{hold: c.Hold}, Options: raftgroup.Options{
		Logs: store, Stable: store, Snapshots: raft.NewInmemSnapshotStore(), Bootstrap: initialVoters,
	}}
	v.Options.Observer = v.watching
	return c.Open(v)
}

// Open starts a node on the stores in its options.
func (c *Cluster) Open(v *Voter) *raftgroup.Engine {
	c.T.Helper()
	o := Defaults(c.T)
	o.NodeID, o.Bootstrap, o.TrailingLogs = v.ID, v.Options.Bootstrap, c.Trailing
	o.Logs, o.Stable, o.Snapshots, o.Observer = v.Options.Logs, v.Options.Stable, v.Options.Snapshots, v.Options.Observer
	o.Timers, o.Transport, o.Verify = raftgroup.TimersFor(1), c.Net.Transport(v.ID, 0), c.verify(v.ID)
	o.Violations, o.Cache, o.Seam = v.Options.Violations, v.Options.Cache, v.Options.Seam
	o.Elections = new(raftgroup.Elections)
	o.Repair, o.Committed, o.Memory = v.Options.Repair, v.Options.Committed, v.Options.Memory
	if v.Options.OnFatal != nil {
		o.OnFatal = v.Options.OnFatal
	}
	if v.Wrap != nil {
		o.Transport = v.Wrap(c.Net.Transport(v.ID, 0))
	}
	if c.Deaf {
		o.Transport = deaf{c.Net.Transport(v.ID, 0)}
	}
	e, err := raftgroup.Open(o)
	if err != nil {
		c.T.Fatalf("open node %s: %v", v.ID, err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	v.engine = e
	c.Nodes[v.ID] = v
	return e
}

// Stop ends a node's process and keeps its stores.
func (c *Cluster) Stop(id string) {
	c.T.Helper()
	e := c.Node(id)
	c.mu.Lock()
	c.Nodes[id].engine = nil
	c.mu.Unlock()
	// This network has no Quit, so a leader that cannot commit would never close.
	quit := time.AfterFunc(time.Minute, func() { c.Net.Isolate(id) })
	CloseEngine(c.T, e)
	if !quit.Stop() {
		c.Net.Heal()
	}
}

// Restart starts a stopped node on its stores.
func (c *Cluster) Restart(id string) *raftgroup.Engine {
	c.T.Helper()
	c.mu.Lock()
	v := c.Nodes[id]
	c.mu.Unlock()
	return c.Open(v)
}

// Close stops all running nodes.
func (c *Cluster) Close() {
	c.T.Helper()
	for _, id := range c.Running() {
		c.Stop(id)
	}
}

// Node is a node's engine, nil while its process is gone.
func (c *Cluster) Node(id string) *raftgroup.Engine {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.Nodes[id].engine
}

// Running returns the sorted ids of the running nodes.
func (c *Cluster) Running() (ids []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, id := range slices.Sorted(maps.Keys(c.Nodes)) {
		if c.Nodes[id].engine != nil {
			ids = append(ids, id)
		}
	}
	return ids
}

// verify asks the others over the network, as a node's Questions do.
func (c *Cluster) verify(from string) raftgroup.Verify {
	return func(ctx context.Context, term uint64, others []string, need int) error {
		agreed := make(chan bool, len(others))
		for _, to := range others {
			go func() { agreed <- c.agrees(ctx, from, to, term) }()
		}
		for range others {
			if <-agreed {
				need--
			}
			if need <= 0 {
				return nil
			}
		}
		return errors.New("no majority")
	}
}

func (c *Cluster) agrees(ctx context.Context, from, to string, term uint64) bool {
	if c.Net.Carry(ctx, from, to) != nil {
		return false
	}
	e := c.Node(to)
	return e != nil && e.CurrentTerm() <= term && c.Net.Carry(ctx, to, from) == nil
}

// Leader waits for one of the nodes to lead, or for any of those that run.
func (c *Cluster) Leader(among ...string) (id string, e *raftgroup.Engine) {
	c.T.Helper()
	for range 600 {
		for _, id := range c.Running() {
			if e := c.Node(id); e.Leads() && (len(among) == 0 || slices.Contains(among, id)) {
				return id, e
			}
		}
		time.Sleep(100 * time.Millisecond)
	}
	c.T.Fatal("nobody leads")
	return "", nil
}

// Others are the initial members but one.
func (c *Cluster) Others(id string) []string {
	return slices.DeleteFunc(slices.Clone(c.InitialVoters), func(other string) bool { return other == id })
}

// Create makes the stream that the tests append to.
func (c *Cluster) Create() {
	c.T.Helper()
	_, e := c.Leader()
	Propose(c.T, e, stream.Command{Op: stream.OpCreate, Name: "v1/a", Expiry: stream.Forever()})
}

// Agree waits for all running nodes to have applied what the leader has, and
// checks what that is.
func (c *Cluster) Agree(want string) {
	c.T.Helper()
	_, leader := c.Leader()
	ctx, cancel := context.WithTimeout(c.T.Context(), time.Minute)
	defer cancel()
	if err := leader.Confirm(ctx); err != nil {
		c.T.Errorf("Confirm: %v", err)
	}
	p, _ := leader.Position()
	for _, id := range c.Running() {
		e := c.Node(id)
		if err := e.WaitApplied(ctx, p.ReadIndex); err != nil {
			c.T.Errorf("node %s: %v", id, err)
		}
		if got := grouptest.Content(c.T, e, "v1/a"); got != want {
			c.T.Errorf("node %s has %q, want %q", id, got, want)
		}
	}
}

// Compact leaves next to nothing of a node's log.
func (c *Cluster) Compact(id string) {
	c.T.Helper()
	if err := c.Node(id).Compact(c.T.Context()); err != nil {
		c.T.Fatalf("compact node %s: %v", id, err)
	}
}

// Settle waits until the followers know what is committed.
func (c *Cluster) Settle() {
	synctest.Wait()
	time.Sleep(raftgroup.TimersFor(1).Commit * 2)
	synctest.Wait()
}

// Admit has a new node become a voter: first it gets the log.
func (c *Cluster) Admit(id string) {
	c.T.Helper()
	e := c.Start(id)
	_, leader := c.Leader()
	if err := leader.AddLearner(c.T.Context(), id); err != nil {
		c.T.Fatalf("add learner %s: %v", id, err)
	}
	p, _ := leader.Position()
	if err := e.WaitApplied(c.T.Context(), p.ReadIndex); err != nil {
		c.T.Fatalf("learner %s: %v", id, err)
	}
	if err := AddVoter(c.T.Context(), leader, id); err != nil {
		c.T.Fatalf("add voter %s: %v", id, err)
	}
}

// Take makes a node the leader.
func (c *Cluster) Take(id string) {
	c.T.Helper()
	if at, leader := c.Leader(); at != id {
		if err := leader.Transfer(c.T.Context(), id); err != nil {
			c.T.Fatal(err)
		}
		for c.Leader(id); leader.Leads(); { // it may be the last to hear of the election
			time.Sleep(time.Millisecond)
		}
	}
}
