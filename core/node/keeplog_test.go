package node

import (
	"io"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"ursula/core/stream"
)

// The leader's journal turns over twice while a follower is away, which would cost a group with a small index a snapshot.
func TestAShortOutageCostsNoSnapshotOfALargeGroup(t *testing.T) {
	onTrio(t, nil, func(t *testing.T, c *trio) {
		const name = stream.Name("v1/busy")
		leader, away := c.peers[0], c.peers[1]
		mustCreate(t, leader.Node, creation(name, octets))
		g, limit := leader.group(name), leader.options.JournalBytes
		for i := 0; g.Engine.Replica().IndexBytes() < limit; i++ {
			large := largeEntry(i, stream.MaxAttributes)
			large.Name = inGroup(leader.Node, g.ID, string(large.Name[len("v1/"):]))
			mustCreate(t, leader.Node, large)
			time.Sleep(time.Second)
		}
		for id := range uint32(len(leader.groups.All())) {
			c.move(inGroup(leader.Node, id, "s"), leader)
		}
		var transfers atomic.Int32
		c.net.Bulk(func(_, _ string, content io.Reader) io.Reader {
			transfers.Add(1)
			return content
		})
		data := make([]byte, 4<<10)
		outage := func(bytes int64) {
			c.net.Isolate(away.id)
			for range bytes / int64(len(data)) {
				for i := range data {
					data[i] = byte(rand.Uint32())
				}
				mustAppend(t, leader.Node, addition(name, octets, data))
				time.Sleep(20 * time.Millisecond)
			}
			if held, _ := leader.journal.logs.Held(); held > (2+gracePerLimit)*limit {
				t.Errorf("the journal has %d bytes with a limit of %d", held, limit)
			}
			c.net.Heal()
			time.Sleep(time.Minute)
			if held, _ := leader.journal.logs.Held(); held > 2*limit || away.groups.Get(g.ID).Raft.Applied() != g.Raft.Applied() {
				t.Errorf("the journal keeps %d bytes, or the follower has not caught up", held)
			}
		}
		if outage(2 * limit); transfers.Load() != 0 {
			t.Errorf("%d snapshots after a short outage", transfers.Load())
		}
		if outage(6 * limit); transfers.Load() == 0 {
			t.Error("the log was kept for a long outage")
		}
	})
}
