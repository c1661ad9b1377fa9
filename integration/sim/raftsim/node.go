package raftsim

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"sync"
	"time"

	"ursula/core/base/buggify"
	"ursula/core/base/invariants"
	"ursula/core/node/datadir"
	"ursula/core/replication/group"
	"ursula/core/replication/raftgroup"
	"ursula/core/storage/journal"
	"ursula/core/storage/raftlog"
	"ursula/core/storage/raftsnap"
	"ursula/core/storage/vfs"
	"ursula/core/stream"
	"ursula/infra/rpc/rafttransport"
	"ursula/infra/rpc/transport"
)

// Process is the environment of one run of a node. All fields are required.
type Process struct {
	ID     string
	FS     vfs.FS
	Dir    string
	Listen func(address string) (net.Listener, error)
	Dial   func(ctx context.Context, address string) (net.Conn, error)
	Seam   buggify.Seam
	Logger *slog.Logger
	// Alive is false once the process is killed. Its goroutines go on, but their results do not
	// count. It must not block.
	Alive func() bool
	// Opened is called when the replica is open.
	Opened func(*raftgroup.Engine, *raftlog.Log)
}

// node is a process with an open replica.
type node struct {
	Process
	group  *Group
	links  *transport.Transport
	logs   *raftlog.Set
	log    *raftlog.Log
	engine *raftgroup.Engine
}

// Run runs a node until ctx ends. It returns an error if the node cannot start or cannot go on.
func (g *Group) Run(ctx context.Context, p Process) error {
	running, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	logs, err := raftlog.Open(journal.Options{
		FS:           p.FS,
		Dir:          datadir.JournalPath(p.Dir),
		Shards:       1,
		SegmentBytes: g.options.SegmentBytes,
		OnFatal:      fail,
	})
	if err != nil {
		return err
	}
	defer logs.Close()
	n := &node{Process: p, group: g, logs: logs, log: logs.Log(0)}
	if err := n.listen(); err != nil {
		return err
	}
	messages := rafttransport.New(n.links, rafttransport.Options{Node: p.ID})
	defer messages.Close()
	defer n.links.Close()
	n.links.SetPeers(g.options.Peers)
	if err := n.open(messages.Group(0), fail); err != nil {
		return err
	}
	g.add(n)
	p.Opened(n.engine, n.log)
	var tasks sync.WaitGroup
	for _, t := range g.tasks {
		tasks.Go(func() { n.repeat(running, t) })
	}
	tasks.Wait()
	if ctx.Err() == nil {
		err = context.Cause(running)
	}
	return errors.Join(err, n.engine.Close())
}

func (g *Group) add(n *node) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if n.Alive() { // a killed process may finish its start after its successor
		g.nodes[n.ID] = n
	}
}

func (n *node) listen() error {
	listener, err := n.Listen(n.group.options.Peers[n.ID])
	if err != nil {
		return err
	}
	n.links, err = transport.New(transport.Options{
		Identity: func() transport.PeerIdentity {
			return transport.PeerIdentity{Cluster: "raftsim", Node: n.ID, Disk: n.ID}
		},
		Admit:        func(transport.PeerIdentity, transport.Class) error { return nil },
		Listener:     listener,
		Dial:         n.Dial,
		Logger:       n.Logger,
		Uncompressed: true,
	})
	return err
}

func (n *node) open(messages raftgroup.Transport, fail func(error)) error {
	snapshots, err := raftsnap.Open(n.FS, datadir.GroupPath(n.Dir, 0))
	if err != nil {
		return err
	}
	o := raftgroup.Options{
		NodeID:       n.ID,
		Logs:         n.log,
		Stable:       n.log,
		Snapshots:    raftgroup.NewSnapshots(snapshots),
		Transport:    messages,
		Seam:         n.Seam,
		Timers:       raftgroup.TimersFor(1),
		TrailingLogs: n.group.trailingLogs,
		Reserve:      n.log.Reserve,
		Verify:       n.verify,
		Observer:     n,
		Logger:       n.Logger,
		Violations:   invariants.NewViolations(n.Logger),
		OnFatal:      fail,
	}
	if first := n.group.ids[:minVoters]; slices.Contains(first, n.ID) {
		o.Bootstrap = first
	}
	n.engine, err = raftgroup.Open(o)
	return err
}

// reach stands in for a call between servers. It takes some time, and returns the other node, or
// nil if that is not connected.
func (n *node) reach(ctx context.Context, id string) *node {
	if n.group.pause(ctx, 20*time.Millisecond) != nil || !n.Alive() || id != n.ID && !n.links.Connected(id) {
		return nil
	}
	return n.group.node(id)
}

// verify is a raftgroup.Verify.
func (n *node) verify(ctx context.Context, term uint64, others []string, need int) error {
	for _, id := range others {
		if other := n.reach(ctx, id); other != nil && other.engine.CurrentTerm() <= term {
			need--
		}
	}
	if need > 0 {
		return group.ErrNoLeader
	}
	return nil
}

// content returns the bytes of the stream in this replica.
func (n *node) content() (content []byte) {
	n.engine.Replica().View(func(m *stream.Machine) {
		// The ledger misses the bytes of a stream that is unreadable.
		plan, _ := m.ReadPlan(streamName, 1, 0, 1<<30)
		for _, span := range plan.Spans {
			content = append(content, slices.Concat(span.Hot...)...)
		}
	})
	return content
}

// report fails the simulation if a check of a running node has failed.
func (n *node) report(err error) {
	if err != nil && n.Alive() {
		n.group.options.Recorder.Fail(fmt.Errorf("%s: %w", n.ID, err))
	}
}

// Applied implements group.Observer.
func (n *node) Applied([]stream.Event, int64) {}

// Restored implements group.Observer.
func (n *node) Restored(int64) { n.Logger.Info("restored a snapshot") }

// Led implements group.Observer.
func (n *node) Led(leads bool) { n.Logger.Info("leadership changed", "leads", leads) }
