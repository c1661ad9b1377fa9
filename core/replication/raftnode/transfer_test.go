package raftnode_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/replication/raftgroup/enginetest"
)

// lagging is a cluster on disks, and one of its nodes needs a snapshot as soon as it is
// reached again.
func lagging(t *testing.T) (c *enginetest.Cluster, members map[string]*enginetest.Member, leads, lags, want string) {
	c, members = enginetest.OpenOnDisks(t, "a", "b", "c")
	c.Create()
	leads, leader := c.Leader()
	lags = c.Others(leads)[0]
	c.Net.Isolate(lags)
	for range 50 {
		enginetest.Propose(t, leader, *enginetest.Appended("v1/a", strings.Repeat("x", 1000)))
	}
	c.Compact(leads)
	return c, members, leads, lags, strings.Repeat("x", 50_000)
}

// snapshotsOf is how many snapshots a node has.
func snapshotsOf(c *enginetest.Cluster, id string) int {
	c.T.Helper()
	list, err := c.Nodes[id].Options.Snapshots.List()
	if err != nil {
		c.T.Error(err)
	}
	return len(list)
}

// agreeAndClose closes the cluster when all agree, and finds that its disks are in order.
func agreeAndClose(c *enginetest.Cluster, members map[string]*enginetest.Member, want string) {
	c.T.Helper()
	time.Sleep(time.Minute)
	c.Agree(want)
	c.Close()
	for id, m := range members {
		m.Disk.Close(c.T)
		m.Open(c, id)
	}
	c.Agree(want)
	c.Close()
	for _, m := range members {
		m.Disk.Close(c.T)
	}
}

// once changes the first snapshot that is sent, and counts them.
type once struct {
	change func(io.Reader) io.Reader
	sent   atomic.Int64
}

func (o *once) pass(_, _ string, content io.Reader) io.Reader {
	if o.sent.Add(1) == 1 {
		return o.change(content)
	}
	return content
}

// flip changes one bit of a content.
func flip(at int64) func(io.Reader) io.Reader {
	return func(content io.Reader) io.Reader {
		b, err := io.ReadAll(content)
		if err == nil {
			b[(at+int64(len(b)))%int64(len(b))] ^= 0x40
		}
		return bytes.NewReader(b)
	}
}

// A snapshot that arrives as something that none is, is refused before it counts, and
// asked for again. A node that is started again meanwhile has what it had.
func TestASnapshotThatIsNoneIsRefused(t *testing.T) {
	for _, row := range []struct {
		what   string
		change func(io.Reader) io.Reader
	}{
		{"magic", flip(8)},
		{"version", flip(14)},
		{"kind of the first item", flip(15)},
		{"length of the first item", flip(18)},
		{"the end", flip(-5)},
		{"something behind the end", func(content io.Reader) io.Reader {
			b, _ := io.ReadAll(content)
			copy(b[8+7:], []byte{0, 0, 0, 0, 0}) // the end comes first
			return bytes.NewReader(b)
		}},
	} {
		t.Run(row.what, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, members, _, lags, want := lagging(t)
				o := once{change: row.change}
				c.Net.Bulk(o.pass)
				c.Net.Heal()
				for o.sent.Load() == 0 {
					time.Sleep(time.Millisecond)
				}
				synctest.Wait()
				if n := snapshotsOf(c, lags); n != 0 && o.sent.Load() == 1 {
					t.Errorf("it has %d snapshots", n)
				}
				members[lags].Crash(c, lags, rand.New(rand.NewPCG(1, 1)))
				members[lags].Open(c, lags)
				agreeAndClose(c, members, want)
			})
		})
	}
}

var errCut = errors.New("connection is cut")

// A connection that is cut in the middle of a snapshot leaves nothing behind, wherever
// that is.
func TestATransferIsCut(t *testing.T) {
	for _, at := range []int64{0, 1, 7, 8, 15, 1000, 32 << 10, 50_000} {
		synctest.Test(t, func(t *testing.T) {
			c, members, _, lags, want := lagging(t)
			o := once{change: func(content io.Reader) io.Reader {
				return io.MultiReader(io.LimitReader(content, at), failing{})
			}}
			c.Net.Bulk(o.pass)
			c.Net.Heal()
			for o.sent.Load() == 0 {
				time.Sleep(time.Millisecond)
			}
			synctest.Wait()
			if names, err := members[lags].FS.List("snapshots"); o.sent.Load() == 1 && (err != nil || len(names) > 0) {
				t.Errorf("cut at %d: %v, %v", at, names, err)
			}
			agreeAndClose(c, members, want)
			if o.sent.Load() < 2 {
				t.Errorf("cut at %d: it was sent %d times", at, o.sent.Load())
			}
		})
	}
}

type failing struct{}

func (failing) Read([]byte) (int, error) { return 0, errCut }

// The leader loses power in the middle of sending a snapshot. The others elect another
// one, which sends its own; the receiver has lost nothing, and neither has anybody else.
func TestASenderLosesPower(t *testing.T) {
	for _, at := range []int64{0, 8, 1000, 50_000} {
		synctest.Test(t, func(t *testing.T) {
			c, members, leads, lags, want := lagging(t)
			reached, gone := make(chan struct{}), make(chan struct{})
			o := once{change: func(content io.Reader) io.Reader {
				return io.MultiReader(io.LimitReader(content, at), &breaking{sync.OnceFunc(func() { close(reached) }), gone})
			}}
			c.Net.Bulk(o.pass)
			c.Net.Heal()
			<-reached
			before := c.Node(lags).CurrentTerm()
			members[leads].Crash(c, leads, rand.New(rand.NewPCG(uint64(at), 3)))
			close(gone)
			id, next := c.Leader(c.Others(leads)...)
			if id == lags {
				t.Errorf("node %s is elected without what is committed", id)
			}
			enginetest.Propose(t, next, *enginetest.Appended("v1/a", "y"))
			c.Compact(id)
			if c.Node(lags).CurrentTerm() < before {
				t.Error("the receiver went back")
			}
			members[leads].Open(c, leads)
			agreeAndClose(c, members, want+"y")
		})
	}
}

// breaking is a connection to a node that loses its power.
type breaking struct {
	reached func()
	gone    chan struct{}
}

func (b *breaking) Read([]byte) (int, error) {
	b.reached()
	<-b.gone
	return 0, fmt.Errorf("peer is gone: %w", errCut)
}
