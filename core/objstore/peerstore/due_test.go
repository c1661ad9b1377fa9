package peerstore_test

import (
	"sync/atomic"
	"testing"
	"time"

	"ursula/core/objstore/peerstore"
)

// TestAChangeIsDueUntilItWasLookedAt has the state name an object that the mirror has
// not looked for yet: by what it knows nothing is missing.
func TestAChangeIsDueUntilItWasLookedAt(t *testing.T) {
	bubble(t, 2, func(t *testing.T, c *cluster) {
		if got := c.mirror.Stats(); got.Unseen != 1 {
			t.Fatalf("before it runs: %+v", got)
		}
		c.run()
		if got := c.mirror.Stats(); got.Due != 0 || !got.Whole() {
			t.Fatalf("at rest: %+v", got)
		}
		c.set(refuse, "2")
		c.commit("g/a.x", "2")
		c.mirror.Kick("g/")
		c.mirror.Kick("g/")
		after(peerstore.DefaultSettle - 1)
		if got := c.mirror.Stats(); got.Due != 1 || got.Missing != 0 {
			t.Fatalf("before the look: %+v", got)
		}
		after(1)
		if got := c.mirror.Stats(); got.Due != 0 || got.Missing != 1 {
			t.Fatalf("after the look: %+v", got)
		}
	})
}

// TestWithoutPushesThereIsNothingToWaitFor has a node that the others do not push to.
func TestWithoutPushesThereIsNothingToWaitFor(t *testing.T) {
	bubble(t, 2, func(t *testing.T, c *cluster) {
		c.mirror = peerstore.NewMirror(peerstore.MirrorOptions{
			Local: c.local, Remote: c.mesh, Peers: c.peers("1"), Catalog: c.state,
			Pushed: func() bool { return false },
		})
		c.run()
		c.commit("g/a.x", "2")
		c.mirror.Kick("g/")
		after(100 * time.Millisecond)
		c.wantHolders("g/a.x", "1", "2")
		if got := c.mirror.Stats(); got.Due != 0 {
			t.Fatalf("%+v", got)
		}
	})
}

// A split or a move gives a node a group that it did not have when the mirror was created.
func TestALaterGroupLeavesTheMirrorWhole(t *testing.T) {
	bubble(t, 2, func(t *testing.T, c *cluster) {
		c.run()
		c.mirror.Kick("later/")
		after(peerstore.DefaultSettle)
		if got := c.mirror.Stats(); got.Due != 0 || !got.Whole() {
			t.Errorf("%+v", got)
		}
	})
}

// changingGroups is a catalog whose groups a test sets.
type changingGroups struct {
	peerstore.Catalog
	prefixes atomic.Pointer[[]string]
}

func (c *changingGroups) Prefixes() []string { return *c.prefixes.Load() }

// While all members share a store the catalog shows no groups, so the node may drop one that was
// never checked.
func TestADroppedGroupLeavesTheMirrorWhole(t *testing.T) {
	bubble(t, 2, func(t *testing.T, c *cluster) {
		groups := &changingGroups{Catalog: c.state}
		groups.prefixes.Store(&[]string{"g/", "dropped/"})
		c.mirror = peerstore.NewMirror(peerstore.MirrorOptions{Local: c.local, Remote: c.mesh, Peers: c.peers("1"), Catalog: groups})
		groups.prefixes.Store(new([]string))
		c.run()
		if got := c.mirror.Stats(); got.Unseen != 2 {
			t.Fatalf("while idle: %+v", got)
		}
		groups.prefixes.Store(&[]string{"g/"})
		c.mirror.KickAll()
		after(peerstore.DefaultSettle)
		if got := c.mirror.Stats(); got.Due != 0 || !got.Whole() {
			t.Errorf("%+v", got)
		}
	})
}
