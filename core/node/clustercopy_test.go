package node

import (
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"ursula/core/node/fork"
	"ursula/core/store"
	"ursula/core/stream"
)

const quarterChunk = fork.CopyChunk / 4

// apart returns the name of a fork in the built-in bucket, and the node that then leads its group.
// That node has no replica of the source, so each piece of the copy takes a call.
func (c *trio) apart(source stream.Name) (fork stream.Name, leader *peer) {
	leader = c.without(source)
	for i := 0; ; i++ {
		if fork = numbered(i); leader.groups.GroupOf(fork) != 0 && leader.group(fork).Remote == nil {
			for _, p := range c.peers {
				if g := p.group(fork); p != leader && g.Remote == nil && g.Engine.Leads() {
					if err := g.Raft.Transfer(c.t.Context(), leader.id); err != nil {
						c.t.Fatal(err)
					}
				}
			}
			c.ready()
			return fork, leader
		}
	}
}

// A copy of several turns goes on from where it was when its group changes, and the source may be
// deleted meanwhile.
func TestALongCopySurvivesChangesOfItsGroup(t *testing.T) {
	for change, do := range map[string]func(c *trio, leader *peer, fork stream.Name){
		"split": func(c *trio, leader *peer, fork stream.Name) { c.split(leader.groups.CurrentGroup(fork), true) },
		"restart": func(c *trio, leader *peer, _ stream.Name) {
			c.stop(leader)
			c.start(leader)
		},
	} {
		t.Run(change, func(t *testing.T) {
			onTrio(t, func(c *trio) {
				scattered(c)
				c.tune = func(o *Options) { o.PieceBytes, o.JournalBytes, o.SegmentBytes = 20_000, 16<<20, 4<<20 }
			}, func(t *testing.T, c *trio) {
				createBuckets(t, c.peers[0].Node, "aaaa")
				source := stream.Name("aaaa/doc")
				for c.peers[0].groups.GroupOf(source) == 0 {
					source += "s"
				}
				fork, leader := c.apart(source)
				n := c.without(fork).Node
				mustCreate(t, n, creation(source, octets))
				records := appendRecords(t, n, source, octets, slices.Repeat([]int{quarterChunk}, 9)...)
				answered := make(chan error)
				go func() {
					_, err := n.Create(t.Context(), forking(n, fork, source, stream.CurrentTail, 0))
					answered <- err
				}()
				for copied := int64(0); copied == 0; time.Sleep(10 * time.Millisecond) {
					leader.group(fork).View(func(m *stream.Machine) { copied = m.BucketUsage(fork.Bucket(), 0).Bytes })
				}
				mustDelete(t, n, source)
				if _, err := n.Head(t.Context(), fork); !errors.Is(err, stream.ErrNotFound) {
					t.Fatalf("the fork is not pending: %v", err)
				}
				do(c, leader, fork)
				if err := <-answered; err != nil && !errors.Is(err, store.ErrUnavailable) {
					t.Errorf("create: %v", err)
				}
				if err := n.Buckets().Delete(t.Context(), "aaaa"); err != nil {
					t.Fatal(err)
				}
				wantUnused(t, n, "aaaa")
				wantStored(t, n, fork.Bucket(), 1, len(strings.Join(records, "")))
				if got := messages(t, n, fork, 0); !slices.Equal(got, records) {
					t.Errorf("the fork has %d records, want %d", len(got), len(records))
				}
			})
		})
	}
}

// The node that deletes a bucket may have no replica of a fork that it must detach.
func TestAForkElsewhereIsDetached(t *testing.T) {
	var featureVersion atomic.Uint64
	featureVersion.Store(1)
	onTrio(t, func(c *trio) {
		scattered(c)
		c.tune = func(o *Options) { o.Cluster.FeatureVersion = featureVersion.Load }
	}, func(t *testing.T, c *trio) {
		fork := inGroup(c.peers[0].Node, 1, "fork")
		n := c.without(fork).Node
		createBuckets(t, n, "aaaa")
		mustCreate(t, n, creation("aaaa/doc", octets))
		content := appendRecords(t, n, "aaaa/doc", octets, 10_000)[0]
		mustForkAsRelease02(t, n, fork, "aaaa/doc")
		mustDelete(t, n, "aaaa/doc")
		featureVersion.Store(2)
		if err := n.Buckets().Delete(t.Context(), "aaaa"); err != nil {
			t.Fatal(err)
		}
		wantUnused(t, n, "aaaa")
		c.wantContent(fork, content)
	})
}
