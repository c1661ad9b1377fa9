package node

import (
	"bytes"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/stream"
)

// wantCheckpointed checks that the roots have each of some() up to a tail, in objects that exist.
func (s shared) wantCheckpointed(t *testing.T, tail uint64, stopped bool) {
	t.Helper()
	found := 0
	for group := range uint32(4) {
		root, err := manifest.ReadRoot(t.Context(), s, group)
		if err != nil || root.Stopped != stopped {
			t.Fatalf("group %d: %+v, %v", group, root, err)
		}
		rebuild, err := stream.NewRebuild(nil, root.State, nil)
		if err == nil {
			err = manifest.Each(t.Context(), s, root, func(_ string, entry []byte) error { return rebuild.Add(entry) })
		}
		if err != nil {
			t.Fatal(err)
		}
		m := rebuild.Machine(func(object uint64) int64 {
			o, err := s.Stat(t.Context(), coldobject.Of(group, object).Key())
			if err != nil {
				t.Error(err)
			}
			return o.Size
		})
		m.Each("", root.Cut, func(info stream.Info) bool {
			if found++; info.Tail != tail {
				t.Errorf("%s has %d bytes in the store, want %d", info.Name, info.Tail, tail)
			}
			return true
		})
	}
	if found != len(some()) {
		t.Errorf("%d streams are in the store, want %d", found, len(some()))
	}
}

func TestShutdownWritesACheckpoint(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, disk := &storeLink{shared: newShared(t, faultfs.New())}, faultfs.New()
		n := l.start(t, disk)
		writeSome(t, n.Node)
		mustCreate(t, n.Node, creation("v1/deleted", octets))
		shutDown(t, n.Node)
		n = l.start(t, disk)
		settled()
		appendToAll(t, n.Node, 10)
		mustDelete(t, n.Node, "v1/deleted")
		shutDown(t, n.Node)
		l.wantCheckpointed(t, 3010, true)

		n = l.start(t, disk) // its state does not know the objects of the final checkpoint
		defer closeNode(t, n.Node)
		time.Sleep(3 * time.Hour)
		synctest.Wait()
		l.wantCheckpointed(t, 3010, false)
		for i, name := range some() {
			if got, err := readAll(t.Context(), n.Node, name, 1<<20); err != nil || !bytes.Equal(got, append(filler(i, 3000), filler(i+10, 10)...)) {
				t.Errorf("%s has %d bytes, %v", name, len(got), err)
			}
		}
	})
}

func TestShutdownEndsWhenTheStoreHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, disk := &storeLink{shared: newShared(t, faultfs.New())}, faultfs.New()
		n := l.start(t, disk)
		writeSome(t, n.Node)
		l.hangs.Store(true)
		began := time.Now()
		if shutDownWith(t, n.Node, ErrNoFinalCheckpoint); time.Since(began) > 16*time.Second {
			t.Errorf("the stop took %v of the bubble's time", time.Since(began))
		}
		l.hangs.Store(false)
		n = l.start(t, disk)
		defer closeNode(t, n.Node)
		settled()
		checkSome(t, n.Node)
	})
}

func (c *trio) shutDown(p *peer) {
	c.calls.Serve(p.id, nil)
	shutDown(c.t, p.Node)
	c.stop(p)
}

func TestAClusterThatStopsHasEverythingInTheStore(t *testing.T) {
	for name, stop := range map[string]func(c *trio){
		"at once": func(c *trio) {
			appendToAll(c.t, c.peers[0].Node, 10)
			var all sync.WaitGroup
			for _, p := range c.peers {
				all.Go(func() { c.shutDown(p) })
			}
			all.Wait()
		},
		"the last node without a quorum": func(c *trio) {
			c.shutDown(c.peers[0])
			c.ready()
			for _, name := range some() {
				c.move(name, c.peers[2])
			}
			settled()
			appendToAll(c.t, c.peers[1].Node, 10)
			c.shutDown(c.peers[1])
			time.Sleep(time.Minute)
			c.shutDown(c.peers[2])
		},
	} {
		t.Run(name, func(t *testing.T) {
			var s shared
			var fatal fatalErrors
			onTrio(t, func(c *trio) { guardedTrio(c, &s, &fatal) }, func(t *testing.T, c *trio) {
				writeSome(t, c.peers[0].Node)
				stop(c)
				s.wantCheckpointed(t, 3010, true)
				for _, p := range c.peers {
					c.start(p)
				}
				c.ready()
				time.Sleep(time.Minute)
				synctest.Wait()
				s.wantCheckpointed(t, 3010, false)
				fatal.want(t, c, nil)
			})
		})
	}
}

// This keeps a rolling restart quick.
func TestANodeThatHasHandedOverWritesNoCheckpoint(t *testing.T) {
	var s shared
	var fatal fatalErrors
	onTrio(t, func(c *trio) { guardedTrio(c, &s, &fatal) }, func(t *testing.T, c *trio) {
		writeSome(t, c.peers[0].Node)
		for _, to := range c.peers[:2] {
			for _, name := range some() {
				c.move(name, to)
			}
		}
		settled()
		before := s.keys(t)
		c.shutDown(c.peers[0])
		if after := s.keys(t); len(after) > len(before) {
			t.Errorf("%d objects before the stop, and %d after it", len(before), len(after))
		}
		s.wantCheckpointed(t, 3000, false)
		c.start(c.peers[0])
	})
}
