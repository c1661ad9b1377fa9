package node

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/node/datadir"
	"ursula/core/objstore"
	"ursula/core/objstore/dirstore"
	"ursula/core/replication/election"
	"ursula/core/replication/forward"
	"ursula/core/replication/forward/forwardtest"
	"ursula/core/replication/group"
	"ursula/core/replication/raftgroup"
	"ursula/core/replication/raftgroup/rafttest"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/stream"
)

// trio is a cluster of three nodes in one bubble: each with a disk and a clock of
// its own, over one network in memory, and with one object store that all share.
type trio struct {
	t       *testing.T
	net     *rafttest.Network
	calls   *forwardtest.Calls
	objects *dirstore.Store
	peers   []*peer
	groups  int            // number of groups; 0 means as many as in small
	place   placement      // everywhere when nil
	tune    func(*Options) // nil, or changes each node's options
}

// placement names the members, of those given, that have a replica of a group.
type placement func(members []string, group uint32) []string

func everywhere(members []string, _ uint32) []string { return members }

// peer is one of the nodes; its disk and clock outlast its process.
type peer struct {
	id   string
	disk *faultfs.FS
	skew atomic.Int64 // nanoseconds; a running node reads it
	*Node
	answers   atomic.Pointer[Node] // the Node, as other nodes reach it
	elections *election.Elections
	stopped   func() // ends the elections
}

// together is the object store as one node has it.
type together struct{ objstore.Store }

// Close implements Objects; the others still use the store.
func (together) Close() {}

// onTrio runs a test on a new cluster, whose state must agree in the end.
func onTrio(t *testing.T, adjust func(*trio), test func(t *testing.T, c *trio)) {
	synctest.Test(t, func(t *testing.T) {
		c := newTrio(t)
		if adjust != nil {
			adjust(c)
		}
		for _, p := range c.peers {
			c.start(p)
		}
		c.ready()
		test(t, c)
		c.close()
	})
}

// newTrio returns a cluster of which no node runs yet.
func newTrio(t *testing.T) *trio {
	net := rafttest.New(1)
	net.Delay(5 * time.Millisecond)
	objects, err := dirstore.Open(dirstore.Options{FS: faultfs.New(), Dir: "objects"})
	if err != nil {
		t.Fatal(err)
	}
	c := &trio{t: t, net: net, calls: forwardtest.New(net), objects: objects}
	for _, id := range []string{"a", "b", "c"} {
		c.peers = append(c.peers, &peer{id: id, disk: faultfs.New()})
	}
	return c
}

func (c *trio) ids() (ids []string) {
	for _, p := range c.peers {
		ids = append(ids, p.id)
	}
	return ids
}

// set puts a peer's clock off, also while its node runs.
func (p *peer) set(skew time.Duration) { p.skew.Store(int64(skew)) }

// options are those of a peer, whose directory is claimed and formed.
func (c *trio) options(p *peer) Options {
	c.t.Helper()
	o := small(c.t, p.disk, RaftWAL)
	o.Groups = cmp.Or(c.groups, o.Groups)
	o.Now = func() time.Time { return time.Now().Add(time.Duration(p.skew.Load())) }
	d, err := datadir.Claim(datadir.Options{FS: p.disk, Dir: o.Dir, NodeID: p.id, Engine: o.Engine, Groups: o.Groups})
	if err != nil {
		c.t.Fatalf("claim %s: %v", p.id, err)
	}
	if !d.Formed() {
		if err := d.Form("cluster", o.Groups, c.ids()); err != nil {
			c.t.Fatalf("form %s: %v", p.id, err)
		}
	}
	o.Directory = d
	o.Objects = func() (Objects, error) { return together{c.objects}, nil }
	place := c.place
	if place == nil {
		place = everywhere
	}
	o.Cluster = &Cluster{
		Transport: func(id uint32) raftgroup.Transport { return c.net.Transport(p.id, id) },
		Calls:     polled{c.calls.From(p.id), c, p.id},
		Peers: func() []string {
			return slices.DeleteFunc(c.ids(), func(id string) bool { return id == p.id })
		},
		Replicas:      func(id uint32) []string { return place(c.ids(), id) },
		InitialVoters: func(id uint32) []string { return place(d.Identity().InitialMembers, id) },
		Metadata: func(ctx context.Context, node, key string, version uint64) ([]byte, uint64, error) {
			if n := c.peers[slices.Index(c.ids(), node)].answers.Load(); n != nil {
				return n.ClusterMetadata(key).NextHere(ctx, version)
			}
			return nil, version, group.ErrNoLeader
		},
		Flushed: func(string) {},
		Tails:   func(uint32, uint64, []stream.Event) {},
		Silent:  c.elect(p, o.Groups),
	}
	if c.tune != nil {
		c.tune(&o)
	}
	return o
}

// elect makes the failover elections of a peer, as the program does.
func (c *trio) elect(p *peer, groups int) (silent func(string)) {
	timers, calls := raftgroup.TimersFor(groups), c.calls.From(p.id)
	p.elections = election.New(election.Options{
		Self: p.id, Timeout: timers.Heartbeat, Contact: timers.Contact(),
		Replicas: func() (replicas []election.Replica) {
			if n := p.answers.Load(); n != nil { // a test may take p.Node away while this runs
				for _, e := range n.Host().Replicas() {
					replicas = append(replicas, e)
				}
			}
			return replicas
		},
		Hears: func(ctx context.Context, peer string, within time.Duration, groups []uint32) ([]bool, error) {
			return forward.Hears(ctx, calls, peer, within, groups)
		},
	})
	return p.elections.Silent
}

func (c *trio) start(p *peer) {
	c.t.Helper()
	p.Node = open(c.t, c.options(p))
	p.answers.Store(p.Node)
	ctx, stop := context.WithCancel(c.t.Context())
	var running sync.WaitGroup
	running.Go(func() { p.elections.Run(ctx) })
	p.stopped = func() {
		stop()
		running.Wait()
	}
	server := forward.NewServer(p.Node.Peer())
	server.Trace(p.Node.options.Tracer)
	c.calls.Serve(p.id, server)
}

func (c *trio) stop(p *peer) {
	c.t.Helper()
	c.calls.Serve(p.id, nil)
	p.answers.Store(nil)
	p.stopped()
	closeNode(c.t, p.Node)
	p.Node = nil
}

// crash cuts a node's power. What it still does reaches nobody, and then not its
// disk either.
func (c *trio) crash(p *peer, rng *rand.Rand) {
	c.t.Helper()
	c.net.Isolate(p.id)
	after := p.disk.CrashClone(rng)
	c.stop(p)
	p.disk = after
	c.net.Heal()
}

func (c *trio) close() {
	c.net.Heal()
	for _, p := range c.peers {
		c.stop(p)
	}
	c.calls.Wait()
	c.objects.Close()
	time.Sleep(time.Minute) // requests that were lost time out
}

// ready waits for every group to have a leader, as every node sees it. A node asks
// until it is told: Raft leaves a follower that was away alone for up to ten seconds,
// and a question waits no longer than that.
func (c *trio) ready() {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), time.Minute)
	defer cancel()
	for _, p := range c.peers {
		if p.Node == nil {
			continue
		}
		for err := p.Ready(ctx); err != nil; err = p.Ready(ctx) {
			if ctx.Err() != nil {
				c.t.Fatalf("node %s: %v", p.id, err)
			}
		}
	}
}

// leads is the node that leads the group of a name, and follow are the others.
func (c *trio) leads(name stream.Name) (leader *peer, follow []*peer) {
	c.t.Helper()
	for _, p := range c.peers {
		switch {
		case p.Node == nil:
		case p.group(name).Engine.Leads():
			leader = p
		default:
			follow = append(follow, p)
		}
	}
	if leader == nil {
		c.t.Fatalf("nobody leads the group of %s", name)
	}
	return leader, follow
}

// move makes a node the leader of the group of a name.
func (c *trio) move(name stream.Name, to *peer) {
	c.t.Helper()
	leader, _ := c.leads(name)
	if leader != to {
		if err := leader.group(name).Raft.Transfer(c.t.Context(), to.id); err != nil {
			c.t.Fatalf("transfer %s from %s to %s: %v", name, leader.id, to.id, err)
		}
	}
	c.ready()
}

// wantContent checks a stream on every node that runs.
func (c *trio) wantContent(name stream.Name, want string) {
	c.t.Helper()
	for _, p := range c.peers {
		if p.Node != nil {
			wantContent(c.t, p.Node, name, want)
		}
	}
}

// wantEmpty checks that nothing is left anywhere.
func (c *trio) wantEmpty() {
	c.t.Helper()
	for _, p := range c.peers {
		wantEmpty(c.t, p.Node)
	}
	for object, err := range c.objects.List(c.t.Context(), "") {
		c.t.Errorf("left in the shared store: %s, %v", object.Key, err)
	}
}

func numbered(i int) stream.Name { return stream.Name(fmt.Sprintf("v1/%d", i)) }
