package node

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold/manifest"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/stream"
	"ursula/integration/lib/testtier"
)

func TestTheDiskOfTheProductionExampleHoldsAYear(t *testing.T) {
	const volume, entry, year = 117e9, 138, 365e6
	use := indexUse{entries: year, bytes: year * entry, largest: 10e6 * entry, free: volume - year*entry}
	if limit := use.capacity(); year > limit*8/10 || limit*entry > volume*8/10 {
		t.Errorf("the limit is %d streams: a year must raise no alert, and the limit must come before the disk is 80%% full", limit)
	}
}

// The node has no limit of its own. No test can fill a group, so this one replaces its root's
// measure.
func TestOnlyAGroupThatFillsItsCheckpointRefusesCreations(t *testing.T) {
	testtier.Large(t)
	withRareCheckpoints(t, func(t *testing.T, c *trio, _ shared) {
		leader, other := c.peers[0], c.peers[1]
		large := largeEntry(0, stream.MaxAttributes)
		large.Name = inGroup(leader.Node, 1, "large")
		c.move(large.Name, leader)
		mustCreate(t, leader.Node, large)
		time.Sleep(6 * time.Minute)
		full := leader.store.get(1)
		if full.listing.Load() == 0 {
			t.Fatal("a checkpoint did not report its root")
		}

		full.Listed(manifest.MaxListing * 85 / 100)
		near := creation(inGroup(leader.Node, 1, "near"), octets)
		mustCreate(t, other.Node, near)
		if usage := leader.Stats().StreamUsage; usage <= 80 || usage >= 100 {
			t.Errorf("the usage is %d%% near the limit", usage)
		}

		full.Listed(manifest.MaxListing)
		refused := inGroup(leader.Node, 1, "refused")
		for _, p := range c.peers {
			_, err := p.Create(t.Context(), creation(refused, octets))
			if !errors.Is(err, stream.ErrTooManyStreams) || !strings.Contains(err.Error(), "group 1 has as many as its checkpoint") {
				t.Errorf("node %s: %v", p.id, err)
			}
			mustCreate(t, p.Node, creation(inGroup(p.Node, 2, "elsewhere-"+p.id), octets))
			mustAppend(t, p.Node, addition(near.Name, octets, []byte("x")))
		}
		if _, err := leader.Create(t.Context(), creation(near.Name, octets)); err != nil || leader.Stats().StreamUsage != 100 {
			t.Errorf("the usage is %d%%, and repeating a creation gives %v", leader.Stats().StreamUsage, err)
		}

		c.move(large.Name, other) // it finds the real root
		time.Sleep(time.Minute)
		mustCreate(t, leader.Node, creation(refused, octets))
		if usage := leader.Stats().StreamUsage; usage != 0 || other.store.get(1).listing.Load() == 0 {
			t.Errorf("the former leader reports %d%%, or the new one does not know its root", usage)
		}
	})
}

func TestTheLimitFollowsTheDisk(t *testing.T) {
	for _, c := range []struct{ free, want int64 }{{1 << 20, 6144}, {1 << 10, 100}, {-1 << 20, 100}} {
		l := &streamLimit{fixed: 100, space: func() indexUse { return indexUse{free: 2 * c.free} }}
		if got := l.current(); got != c.want || l.exceededBy(c.want) || !l.exceededBy(c.want+1) {
			t.Errorf("%+v: the limit is %d", c, got)
		}
	}
}

func TestCreationsAreRefusedBeforeTheIndexEndangersAppends(t *testing.T) {
	testtier.Slow(t)
	for _, groups := range []int{1, 4} {
		synctest.Test(t, func(t *testing.T) {
			disk := faultfs.New()
			disk.SetFree(8 << 20)
			o := small(t, disk, RaftWAL)
			o.Groups, o.Shards, o.MaxStreams, o.StreamsFollowDisk = groups, 1, 10, true
			n := open(t, o)
			defer closeNode(t, n)
			made, warned := 0, 0
			for refused := 0; refused < 3; time.Sleep(100 * time.Millisecond) {
				switch _, err := n.Create(t.Context(), largeEntry(made, 8000)); {
				case err == nil:
					made, refused = made+1, 0
				case errors.Is(err, stream.ErrTooManyStreams) && strings.Contains(err.Error(), "disk has room"):
					refused++
					time.Sleep(5 * time.Second)
				default:
					t.Fatalf("%d groups, stream %d: %v", groups, made, err)
				}
				if n.Stats().StreamUsage > 80 {
					warned++
				}
			}
			if made < 200 || warned < made/10 {
				t.Errorf("%d groups: %d streams fit, and the alert was due for the last %d", groups, made, warned)
			}
			for i := range made {
				mustAppend(t, n, addition(numbered(i), octets, []byte("x")))
				time.Sleep(10 * time.Millisecond)
			}
		})
	}
}
