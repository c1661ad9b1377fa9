package node

import (
	"context"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"ursula/core/node/fork"
	"ursula/core/node/replica"
	"ursula/core/objstore"
	"ursula/core/stream"
	"ursula/integration/lib/testtier"
)

// onRareCheckpoints runs a test on a cluster that writes a checkpoint every five minutes.
func onRareCheckpoints(t *testing.T, adjust func(*Options), test func(*testing.T, *trio)) {
	var nodes map[string]*atomic.Pointer[Node]
	onTrio(t, func(c *trio) {
		_, nodes = c.inOneBucket()
		tune := c.tune
		c.tune = func(o *Options) { tune(o); o.CheckpointEvery = 5 * time.Minute; adjust(o) }
	}, func(t *testing.T, c *trio) {
		for _, p := range c.peers {
			nodes[p.id].Store(p.Node)
		}
		test(t, c)
	})
}

// beforeCommand calls a function before it proposes a command.
type beforeCommand struct {
	fork.Proposer
	call func(stream.Op)
}

func (p beforeCommand) Do(ctx context.Context, g uint32, c *stream.Command) error {
	p.call(c.Op)
	return p.Proposer.Do(ctx, g, c)
}

func TestAVisibleForkKeepsItsSourceUntilItsCopyIsStored(t *testing.T) {
	testtier.Slow(t)
	for _, when := range []string{"never", "copy", "wait"} {
		t.Run("split at "+when, func(t *testing.T) {
			var version atomic.Uint64
			version.Store(1)
			onRareCheckpoints(t, func(o *Options) { o.Cluster.FeatureVersion = version.Load }, func(t *testing.T, c *trio) {
				name := inGroup(c.peers[0].Node, 1, "fork")
				leader, _ := c.leads(name)
				n := leader.Node
				createBuckets(t, n, "aaaa")
				mustCreate(t, n, creation("aaaa/doc", octets))
				appendRecords(t, n, "aaaa/doc", octets, 100)
				mustForkAsRelease02(t, n, name, "aaaa/doc")
				mustDelete(t, n, "aaaa/doc")
				version.Store(2)
				time.Sleep(6 * time.Minute)
				info, err := n.Head(t.Context(), name)
				if err != nil {
					t.Fatal(err)
				}
				split := sync.OnceFunc(func() { c.split(1, true); time.Sleep(time.Second); c.move(name, leader) })
				released := false
				d := fork.NewDriver(fork.Options{
					Groups: n.groups, Streams: n.reader, Memory: n.memory, Logger: slog.Default(),
					Collect: func() {}, Activated: func(stream.Expiry) {},
					AwaitCheckpoint: func(ctx context.Context, g *replica.Group) bool {
						if when == "wait" {
							split()
						}
						return n.store.awaitCheckpoint(ctx, g)
					},
					Proposer: beforeCommand{n.proposer, func(op stream.Op) {
						if op == stream.OpCopy && when == "copy" {
							split()
						}
						if op == stream.OpRelease {
							released = true
							leader.group(name).View(func(m *stream.Machine) {
								if m.Unflushed() > 0 {
									t.Errorf("the source is released while %d bytes of the copy are not in the object store", m.Unflushed())
								}
							})
						}
					}},
				})
				if _, err := d.Complete(t.Context(), name, info.Fork); err != nil || !released {
					t.Errorf("released: %v, %v", released, err)
				}
			})
		})
	}
}

// slowRoots delays the last write of each checkpoint.
type slowRoots struct {
	shared
	slow *atomic.Bool
}

func (s slowRoots) Create(ctx context.Context, key string, parts ...[]byte) (objstore.Version, error) {
	if s.slow.Load() && strings.HasSuffix(key, "root.json") {
		time.Sleep(8 * time.Second)
	}
	return s.shared.Create(ctx, key, parts...)
}

func (s slowRoots) Replace(ctx context.Context, key string, old objstore.Version, parts ...[]byte) (objstore.Version, error) {
	if s.slow.Load() && strings.HasSuffix(key, "root.json") {
		time.Sleep(8 * time.Second)
	}
	return s.shared.Replace(ctx, key, old, parts...)
}

func withSlowRoots(slow *atomic.Bool) func(*Options) {
	return func(o *Options) {
		s, _ := o.Objects()
		o.Objects = func() (Objects, error) { return slowRoots{s.(shared), slow}, nil }
	}
}

func TestAChildAwaitsItsFirstCheckpoint(t *testing.T) {
	testtier.Slow(t)
	var slow atomic.Bool
	onRareCheckpoints(t, withSlowRoots(&slow), func(t *testing.T, c *trio) {
		n := c.peers[0].Node
		name := inGroup(n, 1, "s")
		time.Sleep(6 * time.Minute)
		slow.Store(true)
		mustCreate(t, n, creation(name, octets))
		appendRecords(t, n, name, octets, 100)
		var splitting sync.WaitGroup
		splitting.Go(func() { c.split(1, true) })
		time.Sleep(3 * time.Second)
		checked := false
		for _, p := range c.peers {
			if g := p.groups.Get(p.groups.CurrentGroup(name)); g != nil && g.ID != 1 && g.Engine.Leads() {
				checked = true
				r := g.Engine.Replica()
				if !p.store.awaitCheckpoint(t.Context(), g) || !r.Backlog().HasCheckpointed() {
					t.Error("the wait has ended before the child's first checkpoint")
				}
			}
		}
		if !checked {
			t.Error("the child has no leader")
		}
		slow.Store(false)
		splitting.Wait()
	})
}
