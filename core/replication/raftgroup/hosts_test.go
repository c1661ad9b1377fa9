package raftgroup_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"ursula/core/replication/group/grouptest"
	"ursula/core/replication/raftgroup"
	"ursula/core/replication/raftgroup/enginetest"
	"ursula/core/replication/raftgroup/rafttest"
	"ursula/core/replication/raftnode"
	"ursula/core/storage/journal"
	"ursula/core/storage/raftlog"
	"ursula/core/storage/raftsnap"
	"ursula/core/storage/vfs"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/stream"
)

// hosts are nodes with several groups each, whose groups split.
type hosts struct {
	t   testing.TB
	net *rafttest.Network
	ids []string

	mu    sync.Mutex
	nodes map[string]*host
	known map[string]map[uint32]raftgroup.End // each node's log ends before it lost power
}

// host is a node with a disk.
type host struct {
	all     *hosts
	id      string
	disk    vfs.FS
	dir     string
	fs      *faultfs.FS // the disk in tests
	logs    *raftlog.Set
	opening sync.WaitGroup

	mu     sync.Mutex
	down   bool
	groups map[uint32]*raftgroup.Engine
}

func newHosts(t *testing.T, ids ...string) *hosts {
	h := &hosts{t: t, net: rafttest.New(3), ids: ids, nodes: make(map[string]*host), known: make(map[string]map[uint32]raftgroup.End)}
	for _, id := range ids {
		h.start(id, faultfs.New())
	}
	return h
}

func folder(group uint32) string { return fmt.Sprintf("groups-%05d", group) }

// start opens what is on a disk. A group without a snapshot waits for the old one to give it its
// state, but for the first.
func (h *hosts) start(id string, fs *faultfs.FS) { h.startOn(id, fs, "").fs = fs }

func (h *hosts) startOn(id string, disk vfs.FS, dir string) *host {
	n := &host{all: h, id: id, disk: disk, dir: dir, groups: make(map[uint32]*raftgroup.Engine)}
	var err error
	n.logs, err = raftlog.Open(journal.Options{
		FS: disk, Dir: path.Join(dir, "journal"), Shards: 1, SegmentBytes: 1 << 20, OnFatal: func(err error) { h.t.Error(err) },
	})
	if err != nil {
		h.t.Fatal(err)
	}
	h.mu.Lock()
	h.nodes[id] = n
	h.mu.Unlock()
	n.requireEnds(h.known[id])
	n.open(0, nil)
	for group := uint32(1); group < 8; group++ {
		if names, err := disk.List(path.Join(dir, folder(group))); err == nil && slices.ContainsFunc(names, isSnapshot) {
			n.open(group, nil)
		}
	}
	return n
}

// requireEnds wants logs to end where other nodes may know that they did. Otherwise the node would
// take its disk for an older copy.
func (n *host) requireEnds(known map[uint32]raftgroup.End) {
	for group, want := range known {
		snaps, err := raftsnap.Open(n.disk, path.Join(n.dir, folder(group)))
		if err != nil {
			n.all.t.Fatal(err)
		}
		log := n.logs.Log(group)
		got, err := raftnode.LogEnd(&raftnode.Options{Logs: log, Stable: log, Snapshots: raftgroup.NewSnapshots(snaps)})
		if err != nil || got.Term < want.Term || got.Term == want.Term && got.Index < want.Index {
			n.all.t.Errorf("node %s: the log of group %d ends at %+v, %v, and ended at %+v", n.id, group, got, err, want)
		}
	}
}

func isSnapshot(name string) bool { return strings.HasSuffix(name, ".snap") }

// open opens a group, once.
func (n *host) open(group uint32, child *stream.Child) *raftgroup.Engine {
	n.mu.Lock()
	defer n.mu.Unlock()
	if e := n.groups[group]; e != nil || n.down {
		return e
	}
	snaps, err := raftsnap.Open(n.disk, path.Join(n.dir, folder(group)))
	if err != nil {
		n.all.t.Errorf("open snapshots: %v", err)
		return nil
	}
	log := n.logs.Log(group)
	o := enginetest.Defaults(n.all.t)
	o.Group, o.NodeID, o.TrailingLogs = group, n.id, 8
	o.Logs, o.Stable, o.Snapshots, o.Observer = log, log, raftgroup.NewSnapshots(snaps), &grouptest.Recorder{}
	o.Timers, o.Transport, o.Verify = raftgroup.TimersFor(1), n.all.net.Transport(n.id, group), n.all.verify(n.id, group)
	o.Split, o.Child = func(child *stream.Child) { n.split(group, child) }, child
	o.Committed = func() { n.opening.Go(func() { n.committed(group) }) }
	if group == 0 {
		o.Bootstrap = n.all.ids
	}
	e, err := raftgroup.Open(o)
	if err != nil {
		n.all.t.Errorf("node %s, group %d: %v", n.id, group, err)
		return nil
	}
	n.groups[group] = e
	return e
}

// split opens the new group. The node that leads the old one leads the new one, too.
func (n *host) split(from uint32, child *stream.Child) {
	n.opening.Go(func() {
		if e := n.open(child.Group, child); e != nil && n.leads(from) {
			_ = e.LeadFirst(context.Background())
		}
	})
}

// committed tells the followers what is committed, as a node does.
func (n *host) committed(group uint32) {
	e := n.group(group)
	if e == nil {
		return
	}
	p, leads := e.Position()
	for _, id := range n.all.ids {
		if leads && id != n.id && n.all.net.Carry(context.Background(), n.id, id) == nil {
			if other := n.all.node(id).group(group); other != nil {
				other.Advance(n.id, p)
			}
		}
	}
}

func (n *host) leads(group uint32) bool {
	e := n.group(group)
	return e != nil && e.Leads()
}

func (n *host) group(id uint32) *raftgroup.Engine {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.groups[id]
}

func (n *host) ends() map[uint32]raftgroup.End {
	n.mu.Lock()
	defer n.mu.Unlock()
	ends := make(map[uint32]raftgroup.End)
	for id, e := range n.groups {
		ends[id] = e.LogEnd()
	}
	return ends
}

// close ends a node's process.
func (n *host) close() {
	n.mu.Lock()
	n.down = true
	groups := n.groups
	n.groups = nil
	n.mu.Unlock()
	for _, e := range groups {
		enginetest.CloseEngine(n.all.t, e)
	}
	n.opening.Wait()
	if err := n.logs.Close(); err != nil {
		n.all.t.Errorf("close journal: %v", err)
	}
}

// crash cuts a node's power and starts it again later.
func (h *hosts) crash(id string, rng *rand.Rand, away time.Duration) {
	n := h.node(id)
	h.known[id] = n.ends()
	h.net.Isolate(id)
	after := n.fs.CrashClone(rng)
	n.close()
	h.net.Heal()
	time.Sleep(away)
	h.start(id, after)
}

func (h *hosts) node(id string) *host {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.nodes[id]
}

func (h *hosts) close() {
	for _, id := range h.ids {
		h.node(id).close()
	}
}

// verify asks the nodes that have the group open.
func (h *hosts) verify(from string, group uint32) raftgroup.Verify {
	return func(ctx context.Context, term uint64, others []string, need int) error {
		for _, to := range others {
			if h.net.Carry(ctx, from, to) != nil {
				continue
			}
			if e := h.node(to).group(group); e != nil && e.CurrentTerm() <= term && h.net.Carry(ctx, to, from) == nil {
				need--
			}
		}
		if need > 0 {
			return errors.New("no majority")
		}
		return nil
	}
}

// leader waits for the node that leads a group.
func (h *hosts) leader(ctx context.Context, group uint32) *raftgroup.Engine {
	for ctx.Err() == nil {
		for _, id := range h.ids {
			if e := h.node(id).group(group); e != nil && e.Leads() {
				return e
			}
		}
		time.Sleep(time.Millisecond)
	}
	h.t.Errorf("nobody leads group %d", group)
	return nil
}

// propose repeats a command until it has its answer, in the group that it belongs to. It must
// bear to be repeated.
func (h *hosts) propose(c stream.Command) stream.Result {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	defer cancel()
	for group := uint32(0); ; {
		e := h.leader(ctx, group)
		if e == nil {
			return stream.Result{}
		}
		once, stop := context.WithTimeout(ctx, 20*time.Second)
		command := c
		command.Now = 1
		r, err := e.Propose(once, &command)
		stop()
		var moved *stream.MovedError
		switch {
		case errors.As(r.Err, &moved):
			group = moved.Group
		case err == nil:
			return r
		}
	}
}

// split splits a group as the node that leads it does: it tells the group when the new one has its
// state on all disks.
func (h *hosts) split(from, to uint32) {
	h.proposeTo(from, stream.Command{Op: stream.OpSplit, Group: to, Voters: h.ids})
	for stored := 0; stored < len(h.ids); time.Sleep(100 * time.Millisecond) {
		stored = 0
		for _, id := range h.ids {
			if e := h.node(id).group(to); e != nil && e.Ready() == nil {
				stored++
			}
		}
	}
	h.proposeTo(from, stream.Command{Op: stream.OpSplitDone, Group: to})
}

func (h *hosts) proposeTo(group uint32, c stream.Command) {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	defer cancel()
	for c.Now = 1; ; {
		e := h.leader(ctx, group)
		if e == nil {
			return
		}
		once, stop := context.WithTimeout(ctx, 20*time.Second)
		command := c
		r, err := e.Propose(once, &command)
		stop()
		if err == nil {
			if r.Err != nil {
				h.t.Errorf("operation %d: %v", c.Op, r.Err)
			}
			return
		}
	}
}
