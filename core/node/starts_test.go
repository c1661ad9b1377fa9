package node

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/base/feature"
	"ursula/core/base/rpc"
	"ursula/core/node/suspect"
	"ursula/core/storage/vfs"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/store"
	"ursula/core/store/storetest"
	"ursula/core/stream"
)

func diskSnapshot(disk *faultfs.FS) *faultfs.FS { return disk.CrashClone(rand.New(rand.NewPCG(1, 2))) }

// segmentWith returns the journal's segment that has a text, and where.
func segmentWith(t *testing.T, disk *faultfs.FS, text string) (name string, at int) {
	t.Helper()
	names, _ := disk.List("data/journal")
	for _, name := range names {
		name = path.Join("data/journal", name)
		content, _ := vfs.ReadFile(disk, name, 1<<30)
		if at := bytes.LastIndex(content, []byte(text)); at >= 0 && strings.HasSuffix(name, ".seg") {
			return name, at
		}
	}
	t.Fatalf("no segment has %q", text)
	return "", 0
}

// garble overwrites the last occurrence of a text in the journal.
func garble(t *testing.T, disk *faultfs.FS, text string) {
	t.Helper()
	name, at := segmentWith(t, disk, text)
	f, err := disk.OpenReadWrite(name)
	if err == nil {
		_, err = f.WriteAt(bytes.Repeat([]byte{0xff}, len(text)), int64(at))
	}
	if err != nil || f.Close() != nil {
		t.Fatal(err)
	}
}

func wantLost(t *testing.T, n *Node, name stream.Name, lost stream.Offset) {
	t.Helper()
	page, err := n.Read(t.Context(), name, store.ReadRequest{From: lost, Max: 1000})
	if err == nil {
		got, _ := storetest.ReadPage(t.Context(), page)
		t.Errorf("a reader with the lost offset %s goes on with %q", lost, got)
	} else if !errors.Is(err, stream.ErrForeignOffset) {
		t.Errorf("a reader with the lost offset %s gets %v", lost, err)
	}
}

func TestATornEndIsSuspectOnAFullDiskToo(t *testing.T) {
	for name, free := range map[string]int64{"room": 64 << 20, "nearly full": 15 << 20} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				disk := faultfs.New()
				n := open(t, small(t, disk, RaftWAL))
				mustCreate(t, n, creation("v1/a", octets))
				mustAppend(t, n, addition("v1/a", octets, []byte("kept")))
				lost := mustAppend(t, n, addition("v1/a", octets, []byte("LOST BYTES"))).Next
				disk = disk.KillClone()
				closeNode(t, n)
				garble(t, disk, "LOST BYTES")
				disk.SetFree(free)

				n = open(t, small(t, disk, RaftWAL))
				defer closeNode(t, n)
				disk.SetFree(64 << 20)
				wantContent(t, n, "v1/a", "kept")
				mustAppend(t, n, addition("v1/a", octets, []byte("other bytes, and more")))
				wantLost(t, n, "v1/a", lost)
			})
		})
	}
}

func TestZeroedFramesAtTheEndAreSuspect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := faultfs.New()
		n := open(t, small(t, disk, RaftWAL))
		mustCreate(t, n, creation("v1/a", octets))
		mustAppend(t, n, addition("v1/a", octets, []byte("kept")))
		settled()
		name, _ := segmentWith(t, disk, "kept")
		before, err := vfs.ReadFile(disk, name, 1<<30)
		lost := mustAppend(t, n, addition("v1/a", octets, []byte("LOST"))).Next
		synctest.Wait()
		disk = disk.KillClone()
		closeNode(t, n)
		if err := errors.Join(err, vfs.ReplaceFile(disk, name, before)); err != nil {
			t.Fatal(err)
		}

		n = open(t, small(t, disk, RaftWAL))
		defer closeNode(t, n)
		wantContent(t, n, "v1/a", "kept")
		mustAppend(t, n, addition("v1/a", octets, []byte("other bytes")))
		wantLost(t, n, "v1/a", lost)
	})
}

// A copy of a running node has each segment from another moment.
func TestAForkDoesNotInheritWhatReplacesLostBytes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := faultfs.New()
		n := open(t, small(t, disk, RaftWAL))
		source, fork := inGroup(n, 0, "source"), inGroup(n, 1, "fork")
		mustCreate(t, n, creation(source, octets))
		mustAppend(t, n, addition(source, octets, []byte("kept ")))
		early := diskSnapshot(disk)
		mustAppend(t, n, addition(source, octets, []byte("LOST")))
		mustCreate(t, n, forking(n, fork, source, 9, 0))
		mustAppend(t, n, addition(fork, octets, []byte(" own")))
		copied := diskSnapshot(disk)
		closeNode(t, n)
		segment, _ := segmentWith(t, copied, "LOST")
		content, err := vfs.ReadFile(early, segment, 1<<30)
		if err != nil || vfs.ReplaceFile(copied, segment, content) != nil {
			t.Fatal(err)
		}

		n = open(t, small(t, copied, RaftWAL))
		defer closeNode(t, n)
		wantContent(t, n, source, "kept ")
		mustAppend(t, n, addition(source, octets, []byte("evil")))
		if got, err := readAll(t.Context(), n, fork, 1000); err == nil {
			t.Errorf("the fork has %q under the offsets of %q", got, "kept LOST own")
		}
		if got, err := readFrom(t.Context(), n, fork, 9, 1000); string(got) != " own" {
			t.Errorf("the fork's own bytes are %q, %v", got, err)
		}
	})
}

// polled also carries suspect.Call, which package cluster serves.
type polled struct {
	rpc.Caller
	c    *trio
	from string
}

func (p polled) Call(ctx context.Context, peer string, m rpc.Method, payload ...[]byte) ([]byte, error) {
	if m != rpc.Suspect {
		return p.Caller.Call(ctx, peer, m, payload...)
	}
	if err := p.c.net.Carry(ctx, p.from, peer); err != nil {
		return nil, err
	}
	var election suspect.Election
	n := p.c.peers[slices.Index(p.c.ids(), peer)].answers.Load()
	if err := json.Unmarshal(bytes.Join(payload, nil), &election); err != nil || n == nil {
		return nil, rpc.ErrUnreachable
	}
	return json.Marshal(n.Host().Suspects().Answer(p.from, election))
}

func oneGroup(c *trio) { c.groups = 1 }

// a and c have acknowledged an append. a loses it, and is elected with b, which never had it. c is
// not suspect, but comes too late for the election, so its log is overwritten.
func TestAVoterThatMissedTheElectionDoesNotVouchForIt(t *testing.T) {
	for name, late := range map[string]time.Duration{"within the poll": time.Second, "after it": 5 * time.Second} {
		t.Run(name, func(t *testing.T) {
			onTrio(t, oneGroup, func(t *testing.T, c *trio) {
				a, b, third := c.peers[0], c.peers[1], c.peers[2]
				mustCreate(t, a.Node, creation("v1/a", octets))
				c.move("v1/a", a)
				mustAppend(t, a.Node, addition("v1/a", octets, []byte("kept")))
				settled()
				c.stop(b)
				old := diskSnapshot(a.disk)
				lost := mustAppend(t, a.Node, addition("v1/a", octets, []byte("LOST"))).Next
				c.stop(a)
				c.stop(third)

				a.disk = old
				c.start(a)
				c.start(b)
				for id := ""; id == ""; time.Sleep(10 * time.Millisecond) {
					id, _ = a.Host().Replica(0).Leader()
				}
				time.Sleep(late)
				c.start(third)
				c.ready()
				c.wantContent("v1/a", "kept")
				mustAppend(t, a.Node, addition("v1/a", octets, []byte("other bytes")))
				wantLost(t, a.Node, "v1/a", lost)
			})
		})
	}
}

// Without members.json, the cluster's version is feature.Oldest until the list has arrived.
func TestAMissingMemberListDoesNotSkipTheRenewal(t *testing.T) {
	onTrio(t, oneGroup, func(t *testing.T, c *trio) {
		a := c.peers[0]
		mustCreate(t, a.Node, creation("v1/a", octets))
		mustAppend(t, a.Node, addition("v1/a", octets, []byte("kept")))
		settled()
		var old []*faultfs.FS
		for _, p := range c.peers {
			old = append(old, diskSnapshot(p.disk))
		}
		lost := mustAppend(t, a.Node, addition("v1/a", octets, []byte("LOST"))).Next
		for i, p := range c.peers {
			c.stop(p)
			p.disk = old[i]
		}
		arrives := time.Now().Add(10 * time.Second)
		c.tune = func(o *Options) {
			o.Cluster.HasMemberList = func() bool { return time.Now().After(arrives) }
			o.Cluster.FeatureVersion = func() uint64 {
				if time.Now().After(arrives) {
					return feature.Newest
				}
				return feature.Oldest
			}
		}
		for _, p := range c.peers {
			c.start(p)
		}
		time.Sleep(15 * time.Second)
		c.ready()
		mustAppend(t, a.Node, addition("v1/a", octets, []byte("other bytes")))
		wantLost(t, a.Node, "v1/a", lost)
	})
}
