package node

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/node/setup"
	"ursula/core/storage/vfs/faultfs"
)

// A node that gave its groups away because the disk is nearly full does not take them
// back for the little room that it gained by that.
func TestFitnessHasTwoMarks(t *testing.T) {
	full := errors.New("full")
	f := journals{watermarks: Room{Low: 100 << 20, High: 200 << 20}}
	for i, step := range []struct {
		refused error
		free    int64 // MiB
		want    string
	}{
		{nil, 150, ""},
		{nil, 100, ""},
		{nil, 99, "disk pressure: the disk has 99 MiB free; it leads again at 200 MiB"},
		{nil, 199, "disk pressure: the disk has 199 MiB free; it leads again at 200 MiB"},
		{nil, 200, ""},
		{nil, 101, ""},
		{full, 1000, "disk pressure: no room to write to: full"},
		{nil, 150, "disk pressure: the disk has 150 MiB free; it leads again at 200 MiB"},
		{nil, 1000, ""},
	} {
		if got := f.updatePressure(step.refused, step.free<<20); got != step.want {
			t.Errorf("step %d: %q, want %q", i, got, step.want)
		}
	}
}

// The marks hold for the node's own disk; its journal decides when they are wrong.
func TestANodeOnANearlyFullDiskIsUnfit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := faultfs.New()
		o := small(t, disk, RaftWAL)
		n := open(t, o)
		low := 4*o.SegmentBytes + o.Watermarks.Flush
		for _, step := range []struct {
			free int64
			want string
		}{
			{-1, ""}, {low, ""}, {low - 1, "disk pressure: the disk has"}, {2*low - 1, "disk pressure: the disk has"}, {2 * low, ""},
		} {
			disk.SetFree(step.free)
			if got := n.Host().Pressure(); got != step.want && (step.want == "" || !strings.HasPrefix(got, step.want)) {
				t.Errorf("%d bytes free: %q, want %q", step.free, got, step.want)
			}
		}
		closeNode(t, n)
		o.Room = Room{Low: 2, High: 2}
		if _, err := Open(t.Context(), o); !errors.Is(err, setup.ErrRoom) {
			t.Errorf("marks in the wrong order: %v", err)
		}
	})
}

func TestAFollowerThatRefusesOnlyLargeEntriesIsFull(t *testing.T) {
	onTrio(t, nil, func(t *testing.T, c *trio) {
		name := numbered(0)
		mustCreate(t, c.peers[0].Node, creation(name, octets))
		leader, followers := c.leads(name)
		full := followers[0]
		time.Sleep(time.Second)
		full.disk.SetFree(0)
		if why := full.Host().Pressure(); !strings.HasPrefix(why, roomLeft) {
			t.Errorf("before it refuses an entry: %q", why)
		}
		mustAppend(t, leader.Node, addition(name, octets, filler(0, 100<<10)))
		time.Sleep(5 * time.Second)
		if err := full.journal.logs.Log(leader.group(name).ID).Reserve(1); err != nil {
			t.Fatalf("small entries do not fit either: %v", err)
		}
		if why := full.Host().Pressure(); why == "" || strings.HasPrefix(why, roomLeft) {
			t.Errorf("while it refuses an entry: %q", why)
		}
		full.disk.SetFree(-1)
		time.Sleep(15 * time.Second)
		if why := full.Host().Pressure(); why != "" {
			t.Errorf("with space: %q", why)
		}
	})
}
