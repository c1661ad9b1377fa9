package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/replication/group"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/store"
	"ursula/core/stream"
	"ursula/integration/lib/testtier"
)

// smallVolume is less than the journal may take by its own limit.
const smallVolume = 3 << 20

// fillUp appends to a stream until that is refused for a while, and returns how much was taken.
func fillUp(t *testing.T, n *Node) (bytes int) {
	t.Helper()
	for refusals := 0; refusals < 20; refusals++ {
		data := filler(bytes, 8000)
		switch _, err := n.Append(t.Context(), addition("v1/a", octets, data)); {
		case err == nil:
			bytes, refusals = bytes+len(data), -1
		case errors.Is(err, store.ErrUnavailable):
			time.Sleep(time.Second)
		default:
			t.Fatalf("append: %v", err)
		}
	}
	return bytes
}

// A volume is filled again and again. What was deleted makes room for as much, also after a
// restart, and until it is full most of it can be used.
func TestAVolumeThatWasFull(t *testing.T) {
	testtier.Slow(t)
	testtier.Large(t)
	synctest.Test(t, func(t *testing.T) {
		disk := faultfs.New()
		disk.SetFree(smallVolume)
		o := small(t, disk, RaftWAL)
		o.JournalBytes = 2 * smallVolume
		n := open(t, o)
		for round := range 6 {
			mustCreate(t, n, creation("v1/a", octets))
			if taken := fillUp(t, n); taken < smallVolume/2 {
				t.Errorf("round %d: %d bytes were taken", round, taken)
			}
			mustDelete(t, n, "v1/a")
			if round%2 == 0 {
				closeNode(t, n)
				n = open(t, o)
			}
			time.Sleep(time.Minute)
		}
		wantEmpty(t, n)
		closeNode(t, n)
	})
}

// One member of three has a small volume. The others take more than it can hold, and it
// follows again when that was deleted.
func TestAMemberWhoseVolumeWasFull(t *testing.T) {
	testtier.Slow(t)
	testtier.Large(t)
	limits := func(c *trio) {
		c.tune = func(o *Options) { o.JournalBytes = 2 * smallVolume }
		c.peers[2].disk.SetFree(smallVolume)
	}
	onTrio(t, limits, func(t *testing.T, c *trio) {
		for range 3 {
			mustCreate(t, c.peers[0].Node, creation("v1/a", octets))
			c.move("v1/a", c.peers[0])
			for i := range smallVolume / 4000 {
				mustAppend(t, c.peers[0].Node, addition("v1/a", octets, filler(i, 8000)))
			}
			mustDelete(t, c.peers[0].Node, "v1/a")
			mustCreate(t, c.peers[0].Node, creation("v1/b", octets))
			c.wantContent("v1/b", "")
			mustDelete(t, c.peers[0].Node, "v1/b")
		}
		c.wantEmpty()
	})
}

// The disk has room for a segment, but too little for the journal to renew its reserve. A
// standalone node must still store its entries: if it refused one, the group would lose its leader,
// and with it the deletions that free the disk.
func TestDeletionsOutlastTheJournalsReserve(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := faultfs.New()
		o := small(t, disk, RaftWAL)
		o.Groups, o.Shards = 1, 1
		n := open(t, o)
		defer closeNode(t, n)
		name := func(i int) stream.Name { return stream.Name(fmt.Sprintf("v1/%0100d", i)) }
		const streams = 200
		for i := range streams {
			mustCreate(t, n, creation(name(i), octets))
		}
		mustCreate(t, n, creation("v1/a", octets))
		// Another program takes whatever is freed.
		squeeze := func() { disk.SetFree(o.SegmentBytes + o.SegmentBytes/8) }
		for err := error(nil); !errors.Is(err, group.ErrNoSpace); synctest.Wait() {
			squeeze()
			_, err = n.Append(t.Context(), addition("v1/a", octets, filler(0, 1000)))
		}
		for i := range streams {
			squeeze()
			mustDelete(t, n, name(i))
			synctest.Wait()
		}
	})
}

func onOneShard(c *trio) { c.groups, c.tune = 1, func(o *Options) { o.Shards = 1 } }

// squeeze leaves room for a segment and a snapshot on the disks. That is too little for a journal
// with live records to renew its reserve.
func squeeze(peers ...*peer) {
	for _, p := range peers {
		p.disk.SetFree(p.options.SegmentBytes + p.options.SegmentBytes/2)
	}
}

// A group must delete streams and change its leader although the disks of all its members are full.
func TestDeletionsOutlastTheReservesOfAllMembers(t *testing.T) {
	onTrio(t, onOneShard, func(t *testing.T, c *trio) {
		n := c.peers[0].Node
		name := func(i int) stream.Name { return stream.Name(fmt.Sprintf("v1/%0100d", i)) }
		const streams = 100
		for i := range streams {
			mustCreate(t, n, creation(name(i), octets))
		}
		mustCreate(t, n, creation("v1/a", octets))
		var err error
		for ; err == nil; synctest.Wait() {
			squeeze(c.peers...)
			_, err = n.Append(t.Context(), addition("v1/a", octets, filler(0, 1000)))
		}
		if !errors.Is(err, group.ErrNoSpace) {
			t.Fatalf("append: %v", err)
		}
		for i := range streams {
			squeeze(c.peers...)
			mustDelete(t, n, name(i))
			if i%10 == 9 {
				_, followers := c.leads("v1/a")
				c.move("v1/a", followers[0])
			}
			synctest.Wait()
		}
	})
}

// A full follower refuses appends, and so keeps the space that it needs for snapshots. It must take
// the one that precedes a new term, or the leader that needs it would never serve.
func TestAFullFollowerTakesTheAppendThatPrecedesATerm(t *testing.T) {
	onTrio(t, onOneShard, func(t *testing.T, c *trio) {
		mustCreate(t, c.peers[0].Node, creation("v1/a", octets))
		leader, followers := c.leads("v1/a")
		c.stop(followers[1])
		for i, err := 0, error(nil); err == nil; i++ {
			if i > int(leader.options.SegmentBytes)*4/1000 {
				t.Fatal("the follower takes appends without a limit")
			}
			squeeze(followers[0])
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			_, err = leader.Append(ctx, addition("v1/a", octets, filler(0, 1000)))
			cancel()
			synctest.Wait()
		}
		c.net.Isolate(leader.id)
		for leader.group("v1/a").Engine.Leads() {
			time.Sleep(time.Second)
		}
		squeeze(followers[0])
		c.net.Heal()
		c.ready()
		mustDelete(t, leader.Node, "v1/a")
		c.start(followers[1])
	})
}

// An append that no follower has space for holds up the deletions behind it, until one of them has
// space.
func TestALeaderWhoseFollowersAreFullGoesOnWhenOneHasSpace(t *testing.T) {
	onTrio(t, onOneShard, func(t *testing.T, c *trio) {
		mustCreate(t, c.peers[0].Node, creation("v1/a", octets))
		leader, followers := c.leads("v1/a")
		for err := error(nil); err == nil; synctest.Wait() {
			squeeze(followers...)
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			_, err = leader.Append(ctx, addition("v1/a", octets, filler(0, 1000)))
			cancel()
		}
		followers[0].disk.SetFree(-1)
		time.Sleep(5 * time.Second) // for Raft's next attempt
		mustDelete(t, followers[1].Node, "v1/a")
	})
}

// A follower may lack more of one group than it has space for. An attempt to catch up would take
// the space for the deletions of others.
func TestAFullFollowerKeepsItsSpaceForTheDeletionsOfOtherGroups(t *testing.T) {
	twoGroups := func(c *trio) { c.groups, c.tune = 2, func(o *Options) { o.Shards, o.JournalBytes = 1, 4<<20 } }
	onTrio(t, twoGroups, func(t *testing.T, c *trio) {
		mustCreate(t, c.peers[0].Node, creation("v1/a", octets))
		leader, followers := c.leads("v1/a")
		full, third := followers[0], followers[1]
		var others []stream.Name
		for i := 0; len(others) < 50; i++ {
			if name := stream.Name(fmt.Sprintf("v1/%0100d", i)); leader.group(name) != leader.group("v1/a") {
				mustCreate(t, leader.Node, creation(name, octets))
				others = append(others, name)
			}
		}
		c.move(others[0], leader)
		ahead, behind := leader.group("v1/a").Raft, full.group("v1/a").Raft
		for i := range 1000 {
			full.disk.SetFree(0)
			size := 100
			if ahead.LogEnd().Index < behind.LogEnd().Index+3 {
				size = 1000
			}
			mustAppend(t, leader.Node, addition("v1/a", octets, filler(i, size)))
		}
		c.stop(third)
		c.net.Isolate(leader.id)
		c.stop(leader)
		// The restarted leader no longer knows what is committed, so the follower cannot apply what
		// it receives.
		c.start(leader)
		full.disk.SetFree(full.options.SegmentBytes * 11 / 4)
		c.net.Heal()
		time.Sleep(time.Minute)
		for i, name := range others[:10] { // deletions take space too
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			err := leader.Delete(ctx, name)
			cancel()
			if err != nil {
				t.Errorf("deletion %d: %v", i, err)
				break
			}
		}
		full.disk.SetFree(-1)
		c.start(third)
	})
}

// leaveBehind fills the disk of a follower of "v1/a", and appends until that follower has stopped
// storing entries. It returns the stream's content.
func leaveBehind(t *testing.T, c *trio) (leader, full *peer, content string) {
	t.Helper()
	mustCreate(t, c.peers[0].Node, creation("v1/a", octets))
	leader, followers := c.leads("v1/a")
	full = followers[0]
	for i := 0; leader.group("v1/a").Raft.Applied() < full.group("v1/a").Raft.Applied()+10; i++ {
		if i > int(leader.options.SegmentBytes)*4/4000 {
			t.Fatal("the follower takes appends without a limit")
		}
		full.disk.SetFree(0)
		data := filler(i, 4000)
		mustAppend(t, leader.Node, addition("v1/a", octets, data))
		content += string(data)
	}
	return leader, full, content
}

// A member that cannot store entries reads from the leader, and from its own replica again once
// that has caught up.
func TestAFullMemberReadsElsewhere(t *testing.T) {
	onTrio(t, onOneShard, func(t *testing.T, c *trio) {
		leader, full, want := leaveBehind(t, c)
		if info, err := full.Head(t.Context(), "v1/a"); err != nil || info.Tail != uint64(len(want)) {
			t.Fatalf("the tail is %d, %v; want %d", info.Tail, err, len(want))
		}
		for range 5 {
			mustAppend(t, full.Node, addition("v1/a", octets, []byte("x")))
			want += "x"
			wantContent(t, full.Node, "v1/a", want)
			if full.groups.Has("v1/a") {
				t.Fatal("live readers wait for a replica that gets no entries")
			}
			time.Sleep(5 * time.Second)
		}
		full.disk.SetFree(-1)
		for began := time.Now(); !full.groups.Has("v1/a"); time.Sleep(10 * time.Millisecond) {
			if time.Since(began) > time.Minute {
				t.Fatal("the replica does not return to service")
			}
		}
		if has, all := full.group("v1/a").Raft.Applied(), leader.group("v1/a").Raft.Applied(); has < all {
			t.Errorf("the replica serves with %d of %d entries", has, all)
		}
		c.wantContent("v1/a", want)
	})
}

// A member that starts on a full disk becomes ready without catching up, whether it lacks entries
// or a snapshot.
func TestAFullMemberStartsWithoutCatchingUp(t *testing.T) {
	for name, missed := range map[string]int{"entries": 0, "snapshot": trailingLogs} {
		t.Run(name, func(t *testing.T) {
			onTrio(t, onOneShard, func(t *testing.T, c *trio) {
				leader, full, want := leaveBehind(t, c)
				c.stop(full)
				for range missed {
					mustAppend(t, leader.Node, addition("v1/a", octets, []byte("x")))
					want += "x"
				}
				if missed > 0 {
					if err := leader.group("v1/a").Engine.Compact(t.Context()); err != nil {
						t.Fatal(err)
					}
				}
				full.disk.SetFree(16 << 10) // for the journal to open
				c.start(full)
				full.disk.SetFree(0)
				c.ready()
				c.wantContent("v1/a", want)
				if full.groups.Has("v1/a") {
					t.Error("the replica serves")
				}
				full.disk.SetFree(-1)
			})
		})
	}
}

// Without a leader, only its own replica can serve a full member's reads below the tail.
func TestAFullMemberServesItsHistoryWithoutALeader(t *testing.T) {
	onTrio(t, onOneShard, func(t *testing.T, c *trio) {
		_, full, want := leaveBehind(t, c)
		wantContent(t, full.Node, "v1/a", want)
		c.net.Isolate(full.id)
		page, err := full.Read(t.Context(), "v1/a", store.ReadRequest{Max: 1000})
		if err != nil || !page.Info.Unconfirmed {
			t.Errorf("read: %+v, %v", page, err)
		}
		page.Release()
		full.disk.SetFree(-1)
	})
}

// A leader that cannot commit the first entry of its term answers no reads, so a follower must
// serve those below the tail.
func TestAFullMemberServesItsHistoryWhileItsLeaderCannotCommit(t *testing.T) {
	onTrio(t, onOneShard, func(t *testing.T, c *trio) {
		leader, full, _ := leaveBehind(t, c)
		third := c.peers[slices.IndexFunc(c.peers, func(p *peer) bool { return p != leader && p != full })]
		c.stop(third)
		c.net.Isolate(leader.id)
		for leader.group("v1/a").Engine.Leads() {
			time.Sleep(100 * time.Millisecond)
		}
		c.net.Heal()
		for id := ""; id != leader.id; id, _ = leader.groups.Get(0).Raft.Leader() {
			time.Sleep(time.Second)
		}
		for range 5 {
			time.Sleep(checkPause)
			page, err := full.Read(t.Context(), "v1/a", store.ReadRequest{Max: 1000})
			if err != nil || !page.Info.Unconfirmed {
				t.Errorf("want an unconfirmed page, got %+v, %v", page, err)
			}
			page.Release()
		}
		full.disk.SetFree(-1)
		c.start(third)
	})
}

// The entries that a member keeps after its snapshots fill several segments. Its disk has room to
// copy them, and stays full.
func TestAnIdleMemberOnAFullDiskStopsWriting(t *testing.T) {
	onTrio(t, func(c *trio) { c.tune = func(o *Options) { o.JournalBytes = 8 << 20 } }, func(t *testing.T, c *trio) {
		mustCreate(t, c.peers[0].Node, creation("v1/a", octets))
		leader, followers := c.leads("v1/a")
		full, content := followers[0], ""
		logs := full.journal.logs
		for i := 0; !logs.Short(); i++ {
			if _, live := logs.Held(); live > 400<<10 {
				full.disk.SetFree(live + full.options.SegmentBytes)
			}
			data := filler(i, 8000)
			mustAppend(t, leader.Node, addition("v1/a", octets, data))
			content += string(data)
			synctest.Wait()
		}
		time.Sleep(time.Minute)
		_, before := logs.Written()
		files := full.disk.Count(faultfs.OpCreate)
		time.Sleep(time.Minute)
		if !logs.Short() {
			t.Error("the disk is no longer full")
		}
		if _, after := logs.Written(); after > before || full.disk.Count(faultfs.OpCreate) > files {
			t.Errorf("in an idle minute, it copied %d bytes and created %d files", after-before, full.disk.Count(faultfs.OpCreate)-files)
		}
		full.disk.SetFree(-1)
		mustAppend(t, leader.Node, addition("v1/a", octets, []byte("more")))
		c.wantContent("v1/a", content+"more")
	})
}
