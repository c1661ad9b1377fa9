package node

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"ursula/core/storage/vfs"
	"ursula/core/stream"
)

// A leader is cut off while a write reads its stream's entry from a slow disk. The write then waits
// for an election that cannot end, and must give up.
func TestAWriteGivesUpIfItsLeaderIsDeposedDuringAdmission(t *testing.T) {
	for _, arrives := range []string{"before the election", "after the election"} {
		t.Run(arrives, func(t *testing.T) {
			var slow atomic.Bool
			onTrio(t, func(c *trio) {
				c.groups = 1
				c.tune = func(o *Options) { o.FS, o.CacheStreams = slowReadFS{o.FS, &slow}, 10*idleStreams }
			}, func(t *testing.T, c *trio) {
				writeIdle(t, c.peers[0].Node)
				name := numbered(0)
				for _, p := range c.peers {
					if err := p.indexer.spill(p.groups.Get(0)); err != nil {
						t.Fatal(err)
					}
					if !p.group(name).Engine.Replica().NeedsFetch(name) {
						t.Fatal("the entry is in memory")
					}
				}
				if arrives == "before the election" {
					c.net.Cut(func(from, to string) bool { return from != to })
					time.Sleep(10 * time.Second)
				}
				slow.Store(true)
				var writes sync.WaitGroup
				for _, p := range c.peers {
					if arrives == "after the election" && !p.groups.Leads(0) {
						continue
					}
					writes.Go(func() {
						ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
						defer cancel()
						began := time.Now()
						_, err := p.Append(ctx, addition(name, octets, []byte("x")))
						t.Logf("node %s answers after %v: %v", p.id, time.Since(began), err)
						if err == nil && time.Since(began) < 7*time.Second {
							t.Error("the write has not waited for the disk")
						}
						if ctx.Err() != nil {
							t.Errorf("the write on node %s ends only when its client gives up", p.id)
						}
					})
				}
				c.net.Heal()
				leader := c.awaitLeaderOf(name)
				t.Logf("node %s leads", leader.id)
				time.Sleep(2 * time.Second) // the timeout of the wait for an election
				slow.Store(false)
				c.net.Isolate(leader.id)
				writes.Wait()
				c.net.Heal()
				c.ready()
			})
		})
	}
}

func (c *trio) awaitLeaderOf(name stream.Name) *peer {
	for ; ; time.Sleep(10 * time.Millisecond) {
		for _, p := range c.peers {
			if p.group(name).Engine.Leads() {
				return p
			}
		}
	}
}

// slowReadFS delays reads while slow is set, by less than counts as a stall.
type slowReadFS struct {
	vfs.FS
	slow *atomic.Bool
}

func (s slowReadFS) Open(name string) (vfs.File, error)   { return s.wrap(s.FS.Open(name)) }
func (s slowReadFS) Create(name string) (vfs.File, error) { return s.wrap(s.FS.Create(name)) }

func (s slowReadFS) wrap(f vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	return slowReadFile{f, s.slow}, nil
}

type slowReadFile struct {
	vfs.File
	slow *atomic.Bool
}

func (f slowReadFile) ReadAt(p []byte, at int64) (int, error) {
	if f.slow.Load() {
		time.Sleep(7 * time.Second)
	}
	return f.File.ReadAt(p, at)
}
