package node

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/base/feature"
	"ursula/core/node/replica"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/stream"
)

func TestTheDiskOfTheProductionExampleHoldsAYear(t *testing.T) {
	const volume, entry, year = 117e9, 138, 365e6
	use := indexUse{entries: year, bytes: year * entry, largest: 10e6 * entry, free: volume - year*entry}
	if limit := use.capacity(); year > limit*8/10 || limit*entry > volume*8/10 {
		t.Errorf("the limit is %d streams: a year must raise no alert, and the limit must come before the disk is 80%% full", limit)
	}
}

// All streams have one affinity key, and the disk has room for several times what a checkpoint can list.
func TestCreationsAreRefusedBeforeAGroupOutgrowsItsCheckpoint(t *testing.T) {
	const volume, entry = 117e9, 138
	for _, c := range []struct {
		bytes           int64
		warned, refused bool
	}{{4 << 30, false, false}, {7 << 30, true, false}, {9 << 30, true, true}} {
		use := indexUse{entries: c.bytes / entry, bytes: c.bytes, largest: c.bytes, free: volume - c.bytes, groupEntries: c.bytes}
		groups := replica.NewSet(replica.Options{FeatureVersion: func() uint64 { return feature.LargeGroups }})
		l := &streamLimit{fixed: 100, groups: groups, space: func() indexUse { return use }}
		if l.exceededBy(use.entries*10/8) != c.warned || l.exceededBy(use.entries+1) != c.refused ||
			strings.Contains(l.explain(), "checkpoint") != c.warned {
			t.Errorf("%+v: the limit is %d for %d streams: %s", c, l.current(), use.entries, l.explain())
		}
	}
}

func TestTheLimitFollowsTheDiskFromFeatureVersion7(t *testing.T) {
	for _, c := range []struct {
		version    uint64
		free, want int64
	}{
		{feature.Workers, 1 << 20, 100},
		{feature.LargeGroups, 1 << 20, 6144},
		{feature.LargeGroups, 1 << 10, 100},
		{feature.LargeGroups, -1 << 20, 100},
	} {
		groups := replica.NewSet(replica.Options{FeatureVersion: func() uint64 { return c.version }})
		l := &streamLimit{fixed: 100, groups: groups, space: func() indexUse { return indexUse{free: 2 * c.free} }}
		if got := l.current(); got != c.want || l.exceededBy(c.want) || !l.exceededBy(c.want+1) {
			t.Errorf("%+v: the limit is %d", c, got)
		}
	}
}

func TestCreationsAreRefusedBeforeTheIndexEndangersAppends(t *testing.T) {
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
			for _, g := range n.groups.All() {
				if r := g.Engine.Replica(); r.IndexBytes() > 0 && r.IndexedEntryBytes() == 0 {
					t.Errorf("group %d has tables, but reports no entries in them", g.ID)
				}
			}
			for i := range made {
				mustAppend(t, n, addition(numbered(i), octets, []byte("x")))
				time.Sleep(10 * time.Millisecond)
			}
		})
	}
}
