package node

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold/manifest"
	"ursula/core/cold/manifest/manifesttest"
	"ursula/core/node/datadir"
	"ursula/core/objstore"
	"ursula/core/storage/vfs/faultfs"
	"ursula/integration/lib/testtier"
)

// storeLink is one node's way to a shared store, which a test can break.
type storeLink struct {
	shared
	down, hangs atomic.Bool
}

func (l *storeLink) pass(ctx context.Context) error {
	if l.hangs.Load() {
		<-ctx.Done()
		return ctx.Err()
	}
	if l.down.Load() {
		return objstore.ErrUnavailable
	}
	return nil
}

func (l *storeLink) Put(ctx context.Context, key string, parts ...[]byte) error {
	if err := l.pass(ctx); err != nil {
		return err
	}
	return l.shared.Put(ctx, key, parts...)
}

func (l *storeLink) Delete(ctx context.Context, key string) error {
	if err := l.pass(ctx); err != nil {
		return err
	}
	return l.shared.Delete(ctx, key)
}

func (l *storeLink) Create(ctx context.Context, key string, parts ...[]byte) (objstore.Version, error) {
	if err := l.pass(ctx); err != nil {
		return "", err
	}
	return l.shared.Create(ctx, key, parts...)
}

func (l *storeLink) Replace(ctx context.Context, key string, old objstore.Version, parts ...[]byte) (objstore.Version, error) {
	if err := l.pass(ctx); err != nil {
		return "", err
	}
	return l.shared.Replace(ctx, key, old, parts...)
}

func (l *storeLink) Read(ctx context.Context, key string, limit int64) ([]byte, objstore.Version, error) {
	if err := l.pass(ctx); err != nil {
		return nil, "", err
	}
	return l.shared.Read(ctx, key, limit)
}

func (l *storeLink) ReadAged(ctx context.Context, key string, limit int64) ([]byte, objstore.Version, time.Duration, error) {
	if err := l.pass(ctx); err != nil {
		return nil, "", 0, err
	}
	return l.shared.ReadAged(ctx, key, limit)
}

func (l *storeLink) List(ctx context.Context, prefix string) iter.Seq2[objstore.Object, error] {
	if err := l.pass(ctx); err != nil {
		return func(yield func(objstore.Object, error) bool) { yield(objstore.Object{}, err) }
	}
	return l.shared.List(ctx, prefix)
}

// contents returns every object of the store.
func (s shared) contents(t *testing.T) map[string]string {
	t.Helper()
	all := make(map[string]string)
	for key := range s.keys(t) {
		data, _, err := s.Read(t.Context(), key, 1<<24)
		if err != nil {
			t.Fatal(err)
		}
		all[key] = string(data)
	}
	return all
}

func (s shared) wantUnchanged(t *testing.T, before map[string]string) {
	t.Helper()
	if !maps.Equal(before, s.contents(t)) {
		t.Error("the store has changed")
	}
}

// guarded is a standalone node whose fatal error a test looks at.
type guarded struct {
	*Node
	fatal atomic.Pointer[error]
}

func (l *storeLink) options(t *testing.T, disk *faultfs.FS) Options {
	o := small(t, disk, RaftWAL)
	o.Objects = func() (Objects, error) { return l, nil }
	o.CheckpointEvery, o.CheckpointGrace = time.Hour, time.Second
	return o
}

func (l *storeLink) start(t *testing.T, disk *faultfs.FS) *guarded {
	t.Helper()
	g, o := new(guarded), l.options(t, disk)
	o.OnFatal = func(err error) { g.fatal.Store(&err) }
	g.Node = open(t, o)
	return g
}

func (g *guarded) err() error {
	synctest.Wait() // a node shuts its Admission before it reports the error
	if err := g.fatal.Load(); err != nil {
		return *err
	}
	return nil
}

func (g *guarded) tryAppend(t *testing.T) error {
	_, err := g.Append(t.Context(), addition(some()[0], octets, []byte("z")))
	return err
}

func shutDown(t *testing.T, n *Node) {
	t.Helper()
	shutDownWith(t, n, nil)
}

// shutDownWith requires that a shutdown ends with an error, or with none if want is nil.
func shutDownWith(t *testing.T, n *Node, want error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 15*time.Second)
	defer cancel()
	if err := n.Shutdown(ctx); !errors.Is(err, want) {
		t.Errorf("Shutdown: got %v, want %v", err, want)
	}
}

func appendToAll(t *testing.T, n *Node, size int) {
	t.Helper()
	for i, name := range some() {
		mustAppend(t, n, addition(name, octets, filler(i+size, size)))
	}
}

// rolledBack returns a store, the disk that wrote its newest state, and an older copy of that disk.
func rolledBack(t *testing.T) (l *storeLink, newer, older *faultfs.FS) {
	l, newer = &storeLink{shared: newShared(t, faultfs.New())}, faultfs.New()
	n := l.start(t, newer)
	writeSome(t, n.Node)
	shutDown(t, n.Node)
	older = newer.KillClone()
	n = l.start(t, newer)
	appendToAll(t, n.Node, 5000)
	shutDown(t, n.Node)
	return l, newer, older
}

func wantRefusedForGood(t *testing.T, l *storeLink, disk *faultfs.FS) {
	t.Helper()
	l.down.Store(true)
	defer l.down.Store(false)
	if _, err := Open(t.Context(), l.options(t, disk)); !errors.Is(err, datadir.ErrRefused) || !strings.Contains(err.Error(), "ursula ctl recover") {
		t.Errorf("a start during an outage of the store: %v", err)
	}
}

func TestADiskRollbackIsRefusedBeforeItServes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, newer, older := rolledBack(t)
		before := l.contents(t)
		n := l.start(t, older)
		if n.tryAppend(t) == nil {
			t.Error("an append was acknowledged")
		}
		if err := n.Cold().Admission.Wait(t.Context()); !errors.Is(err, manifest.ErrBehind) || !errors.Is(n.err(), datadir.ErrRefused) {
			t.Errorf("AwaitStore: %v; fatal: %v", err, n.err())
		}
		shutDown(t, n.Node)
		l.wantUnchanged(t, before)
		wantRefusedForGood(t, l, older)

		n = l.start(t, newer)
		defer closeNode(t, n.Node)
		if err := n.tryAppend(t); err != nil {
			t.Errorf("the newer disk: %v", err)
		}
	})
}

// The old disk overtakes the store's terms and indexes, and has bytes to flush under the same keys.
func TestADiskRollbackDuringAnOutageLeavesTheStoreAlone(t *testing.T) {
	for _, outage := range []string{"down", "hangs", "not configured"} {
		t.Run(outage, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l, _, older := rolledBack(t)
				before := l.contents(t)
				l.down.Store(outage == "down")
				l.hangs.Store(outage == "hangs")
				for range 5 {
					o, want := l.options(t, older), ErrNoFinalCheckpoint
					if outage == "not configured" {
						o.Objects, o.CheckpointEvery, want = objectsOn(older, RaftWAL), 0, nil
					}
					n := open(t, o)
					appendToAll(t, n, 2000)
					shutDownWith(t, n, want)
				}
				l.hangs.Store(false)
				l.down.Store(true)
				n := l.start(t, older)
				appendToAll(t, n.Node, 2000)
				l.down.Store(false)
				time.Sleep(3 * time.Hour)
				if err := n.err(); !errors.Is(err, manifest.ErrBehind) || n.tryAppend(t) == nil {
					t.Errorf("the node goes on: %v", err)
				}
				shutDown(t, n.Node)
				l.wantUnchanged(t, before)
				wantRefusedForGood(t, l, older)
			})
		})
	}
}

func TestAStopDuringTheComparisonAcknowledgesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, _, older := rolledBack(t)
		l.hangs.Store(true)
		n := l.start(t, older)
		appended := make(chan error)
		go func() { appended <- n.tryAppend(t) }()
		synctest.Wait()
		shutDownWith(t, n.Node, ErrNoFinalCheckpoint)
		if <-appended == nil {
			t.Error("an append was acknowledged")
		}
	})
}

// Only the heartbeat knows of what the node did after the copy, and only in one group.
func TestACopyOfARunningNodeIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, disk := &storeLink{shared: newShared(t, faultfs.New())}, faultfs.New()
		n := l.start(t, disk)
		name := inGroup(n.Node, 3, "s")
		mustCreate(t, n.Node, creation(name, octets))
		settled()
		older := disk.KillClone()
		mustAppend(t, n.Node, addition(name, octets, []byte("newer")))
		time.Sleep(manifest.HeartbeatEvery)
		closeNode(t, n.Node)
		before := l.contents(t)

		n = l.start(t, older)
		defer closeNode(t, n.Node)
		if err := n.Cold().Admission.Wait(t.Context()); !errors.Is(err, manifest.ErrBehind) {
			t.Errorf("AwaitStore: %v", err)
		}
		settled()
		l.wantUnchanged(t, before)
	})
}

func TestOneOfTwoCopiesThatStartTogetherServes(t *testing.T) {
	for range 10 {
		synctest.Test(t, func(t *testing.T) {
			l, disk, _ := rolledBack(t)
			var copies [2]*guarded
			var served [2]bool
			var both sync.WaitGroup
			for i, disk := range []*faultfs.FS{disk.KillClone(), disk} {
				both.Go(func() {
					copies[i] = l.start(t, disk)
					served[i] = copies[i].tryAppend(t) == nil
				})
			}
			both.Wait()
			time.Sleep(time.Minute)
			for i, n := range copies {
				if served[i] == served[1-i] || served[i] != (n.err() == nil) {
					t.Errorf("copy %d: served %v, fatal error %v", i, served, n.err())
				}
				closeNode(t, n.Node)
			}
		})
	}
}

// The copy has all that the store knows of, so it takes over. The idle original notices.
func TestANodeStopsWhenItsCopyTakesOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, disk, _ := rolledBack(t)
		original := l.start(t, disk)
		defer closeNode(t, original.Node)
		settled()
		copied := l.start(t, disk.KillClone())
		defer closeNode(t, copied.Node)
		time.Sleep(15 * time.Second)
		if original.tryAppend(t) == nil || !errors.Is(original.err(), datadir.ErrRefused) {
			t.Errorf("the original goes on: %v", original.err())
		}
		if err := copied.tryAppend(t); err != nil {
			t.Errorf("the copy: %v; fatal: %v", err, copied.err())
		}
	})
}

// The restart finds more unflushed bytes than the watermark, so the flusher begins with a flush.
func TestAStartDoesNotWaitForATimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, disk, _ := rolledBack(t)
		n := l.start(t, disk)
		defer closeNode(t, n.Node)
		if settled(); !n.Cold().Admission.IsOpen() {
			t.Error("writes still wait")
		}
	})
}

func TestManyRestartsDuringAnOutageAreNoRollback(t *testing.T) {
	testtier.Large(t)
	synctest.Test(t, func(t *testing.T) {
		l, disk, _ := rolledBack(t)
		l.down.Store(true)
		for range 70 {
			closeNode(t, l.start(t, disk).Node)
		}
		l.down.Store(false)
		n := l.start(t, disk)
		defer closeNode(t, n.Node)
		settled()
		if err := errors.Join(n.err(), n.tryAppend(t)); err != nil {
			t.Error(err)
		}
	})
}

// fatalErrors collects the fatal error of each member.
type fatalErrors struct{ sync.Map }

// guardedTrio puts a cluster into one store, with checkpoints only at elections and stops.
func guardedTrio(c *trio, s *shared, fatal *fatalErrors) {
	*s, _ = c.inOneBucket()
	inStore := c.tune
	c.tune = func(o *Options) {
		inStore(o)
		id := o.Directory.Identity().NodeID
		o.CheckpointEvery, o.CheckpointGrace = 24*time.Hour, time.Second
		o.OnFatal = func(err error) { fatal.Store(id, err) }
	}
}

func (f *fatalErrors) want(t *testing.T, c *trio, want error) {
	t.Helper()
	synctest.Wait() // as in guarded.err
	for _, p := range c.peers {
		found, _ := f.Load(p.id)
		if err, _ := found.(error); !errors.Is(err, want) {
			t.Errorf("node %s: fatal error %v, want %v", p.id, err, want)
		}
	}
}

func (c *trio) wantNoAcknowledgement() {
	c.t.Helper()
	for _, p := range c.peers {
		if _, err := p.Append(c.t.Context(), addition(some()[0], octets, []byte("z"))); err == nil {
			c.t.Errorf("node %s acknowledged an append", p.id)
		}
	}
}

func (c *trio) restartAll(between func(*peer)) {
	for _, p := range c.peers {
		c.stop(p)
	}
	for _, p := range c.peers {
		between(p)
		c.start(p)
	}
}

func TestAClusterOnOldDisksIsRefused(t *testing.T) {
	testtier.Slow(t)
	testtier.Large(t)
	var s shared
	var fatal fatalErrors
	onTrio(t, func(c *trio) { guardedTrio(c, &s, &fatal) }, func(t *testing.T, c *trio) {
		writeSome(t, c.peers[0].Node)
		older := make(map[string]*faultfs.FS)
		c.restartAll(func(p *peer) { older[p.id] = p.disk.KillClone() })
		c.ready()
		appendToAll(t, c.peers[0].Node, 5000)
		settled()
		fatal.want(t, c, nil)

		var before map[string]string
		c.restartAll(func(p *peer) {
			time.Sleep(time.Minute) // each waits for the next
			if p.disk = older[p.id]; before == nil {
				before = s.contents(t)
			}
		})
		c.wantNoAcknowledgement()
		time.Sleep(time.Hour)
		fatal.want(t, c, manifest.ErrBehind)
		s.wantUnchanged(t, before)
	})
}

func TestEveryMemberStopsAfterARestore(t *testing.T) {
	for _, wait := range []time.Duration{0, 3 * time.Second, 7 * time.Second} {
		t.Run(fmt.Sprint(wait), func(t *testing.T) {
			var s shared
			var fatal fatalErrors
			onTrio(t, func(c *trio) { guardedTrio(c, &s, &fatal) }, func(t *testing.T, c *trio) {
				writeSome(t, c.peers[0].Node)
				time.Sleep(time.Minute + wait)
				if _, err := manifesttest.TakeOver(t.Context(), s); err != nil {
					t.Fatal(err)
				}
				time.Sleep(15 * time.Second)
				fatal.want(t, c, manifest.ErrFenced)
				c.wantNoAcknowledgement()
				for _, p := range c.peers {
					if content, err := p.directory.Load(datadir.RefusalFile); len(content) == 0 || err != nil {
						t.Errorf("node %s may start again: %v", p.id, err)
					}
				}
			})
		})
	}
}
