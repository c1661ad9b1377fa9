package node

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"ursula/core/base/rpc"
	"ursula/core/stream"
	"ursula/integration/lib/testtier"
)

// pipes implements Streams for one node of a trio, and net.Listener for its one service.
type pipes struct {
	all      *sync.Map // by node id
	incoming chan net.Conn
	closed   chan struct{}
}

func (p pipes) Open(ctx context.Context, peer string, _ rpc.Service) (net.Conn, error) {
	to, _ := p.all.Load(peer)
	near, far := net.Pipe()
	select {
	case to.(pipes).incoming <- far:
		return near, nil
	case <-to.(pipes).closed:
		return nil, net.ErrClosed
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (p pipes) Service(rpc.Service) net.Listener { return p }
func (p pipes) Addr() net.Addr                   { return nil }

func (p pipes) Accept() (net.Conn, error) {
	select {
	case c := <-p.incoming:
		return c, nil
	case <-p.closed:
		return nil, net.ErrClosed
	}
}

func (p pipes) Close() error {
	close(p.closed)
	return nil
}

func withPipes(c *trio) {
	all := new(sync.Map)
	c.tune = func(o *Options) {
		p := pipes{all, make(chan net.Conn), make(chan struct{})}
		all.Store(o.Directory.Identity().NodeID, p)
		o.Cluster.Streams = p
	}
}

// The damaged node replays a log, and others go on meanwhile, so the state that it gets is ahead of
// it.
func TestADamagedIndexIsRepairedFromAPeer(t *testing.T) {
	testtier.Slow(t)
	for _, leads := range []bool{false, true} {
		onTrio(t, withPipes, func(t *testing.T, c *trio) {
			damaged, other := c.peers[0], c.peers[1]
			writeIdle(t, other.Node)
			compactAll(t, damaged.Node)
			c.stop(damaged)
			damageIndex(t, damaged.disk)
			c.ready()
			want := func(i int) string { return string(filler(i, 1000)) + "!" }
			appendToAll := func() {
				for i := range idleStreams {
					add := addition(numbered(i), octets, []byte("!"))
					add.Producer.ID = "once"
					mustAppend(t, other.Node, add)
				}
			}
			if !leads {
				appendToAll()
			}
			c.start(damaged)
			c.ready()
			if leads {
				c.move(numbered(0), damaged)
				appendToAll()
			}
			time.Sleep(time.Minute)
			if repairs := damaged.Stats().Repairs; repairs == 0 {
				t.Error("nothing was repaired")
			}
			for range 2 {
				for i := range idleStreams {
					wantContent(t, damaged.Node, numbered(i), want(i))
				}
				wantEqualReplicas(t, c)
				c.stop(damaged)
				c.start(damaged)
				c.ready()
			}
		})
	}
}

// refusable lets no state through while refuse is set.
type refusable struct {
	Streams
	refuse *atomic.Bool
}

func (r refusable) Open(ctx context.Context, peer string, service rpc.Service) (net.Conn, error) {
	if r.refuse.Load() {
		return nil, net.ErrClosed
	}
	return r.Streams.Open(ctx, peer, service)
}

func withRefusablePipes(refuse *atomic.Bool) func(*trio) {
	return func(c *trio) {
		withPipes(c)
		pipes := c.tune
		c.tune = func(o *Options) {
			pipes(o)
			o.Cluster.Streams = refusable{o.Cluster.Streams, refuse}
		}
	}
}

// A replica that waits for a repair has an old state. If it is elected, it must not end the
// previous span of the lineage at that state's index: every node would then take the object store
// for a later history, and stop.
func TestAnUnrepairedLeaderRecordsNoSpan(t *testing.T) {
	var refuse atomic.Bool
	refuse.Store(true)
	onTrio(t, withRefusablePipes(&refuse), func(t *testing.T, c *trio) {
		damaged, leader, name := c.peers[0], c.peers[1], numbered(0)
		writeIdle(t, leader.Node)
		c.move(name, leader)
		damaged.group(name).View(func(m *stream.Machine) {
			m.EachTable(func(table stream.Table, _ int) { _ = table.Fail(errors.New("damage")) })
		})
		for range 3 {
			mustAppend(t, leader.Node, addition(name, octets, []byte("!")))
		}
		g := leader.group(name)
		term, applied := g.Engine.Term(), g.Raft.Applied()
		if err := g.Raft.Transfer(t.Context(), damaged.id); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Minute)
		mustAppend(t, leader.Node, addition(name, octets, []byte("!")))
		time.Sleep(time.Second)
		l, err := lineage(g)
		if err == nil {
			err = l.CheckConfirmed(g.ID, term, applied)
		}
		if err != nil || l.Head().Term <= term {
			t.Errorf("lineage %+v after term %d: %v", l, term, err)
		}
	})
}

func TestALeaderThatCannotRepairHandsOver(t *testing.T) {
	var refuse atomic.Bool
	refuse.Store(true)
	onTrio(t, withRefusablePipes(&refuse), func(t *testing.T, c *trio) {
		damaged, name := c.peers[0], numbered(0)
		writeIdle(t, damaged.Node)
		c.move(name, damaged)
		g := damaged.group(name)
		g.View(func(m *stream.Machine) {
			m.EachTable(func(table stream.Table, _ int) { _ = table.Fail(errors.New("damage")) })
		})
		time.Sleep(time.Minute)
		mustAppend(t, c.peers[1].Node, addition(name, octets, []byte("!")))
		wantContent(t, c.peers[2].Node, name, string(filler(0, 1000))+"!")
		if err := g.Engine.Compact(t.Context()); err == nil { // and it does not wait
			t.Error("the damaged replica took a snapshot")
		}
		refuse.Store(false)
		time.Sleep(2 * time.Minute)
		wantContent(t, damaged.Node, name, string(filler(0, 1000))+"!")
		wantEqualReplicas(t, c)
	})
}
