package node

import (
	"io"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"ursula/core/storage/raftlog"
	"ursula/core/stream"
)

// outages cuts off a follower of a group whose index is as large as the journal's limit.
type outages struct {
	*trio
	leader, away *peer
	limit        int64 // size limit of the journal
	transfers    atomic.Int32
}

const busyStream = stream.Name("v1/busy")

func newOutages(t *testing.T, c *trio) *outages {
	o := &outages{trio: c, leader: c.peers[0], away: c.peers[1], limit: c.peers[0].options.JournalBytes}
	mustCreate(t, o.leader.Node, creation(busyStream, octets))
	g := o.leader.group(busyStream)
	for i := 0; g.Engine.Replica().IndexBytes() < o.limit; i++ {
		large := largeEntry(i, stream.MaxAttributes)
		large.Name = inGroup(o.leader.Node, g.ID, string(large.Name[len("v1/"):]))
		mustCreate(t, o.leader.Node, large)
		time.Sleep(time.Second)
	}
	for id := range uint32(len(o.leader.groups.All())) {
		c.move(inGroup(o.leader.Node, id, "s"), o.leader)
	}
	c.net.Bulk(func(_, _ string, content io.Reader) io.Reader {
		o.transfers.Add(1)
		return content
	})
	return o
}

// run appends so many bytes, in entries of a size, while the follower is away. It returns the most
// entries that the leader's logs have had.
func (o *outages) run(bytes, size int64) (entries int64) {
	t, logs, g := o.t, o.leader.journal.logs, o.leader.group(busyStream)
	o.net.Isolate(o.away.id)
	data, random := make([]byte, size), rand.NewChaCha8([32]byte{})
	for range bytes / size {
		_, _ = random.Read(data)
		mustAppend(t, o.leader.Node, addition(busyStream, octets, data))
		time.Sleep(20 * time.Millisecond)
		entries = max(entries, logs.Entries())
	}
	if held, _ := logs.Held(); held > (2+gracePerLimit)*o.limit {
		t.Errorf("the journal has %d bytes with a limit of %d", held, o.limit)
	}
	o.net.Heal()
	time.Sleep(time.Minute)
	if held, _ := logs.Held(); held > 2*o.limit || o.away.groups.Get(g.ID).Raft.Applied() != g.Raft.Applied() {
		t.Errorf("the journal keeps %d bytes, or the follower has not caught up", held)
	}
	return entries
}

// The leader's journal turns over twice while a follower is away, which would cost a group with a
// small index a snapshot.
func TestAShortOutageCostsNoSnapshotOfALargeGroup(t *testing.T) {
	onTrio(t, nil, func(t *testing.T, c *trio) {
		o := newOutages(t, c)
		if o.run(2*o.limit, 4<<10); o.transfers.Load() != 0 {
			t.Errorf("%d snapshots after a short outage", o.transfers.Load())
		}
		if o.run(6*o.limit, 4<<10); o.transfers.Load() == 0 {
			t.Error("the log was kept for a long outage")
		}
	})
}

// The same bytes fit into the memory as large entries, and do not as small ones.
func TestTheLogKeptForAFollowerStaysWithinItsMemory(t *testing.T) {
	const entries = 300
	onTrio(t, func(c *trio) {
		c.tune = func(o *Options) { o.Budgets.Logs = entries * raftlog.EntryMemory }
	}, func(t *testing.T, c *trio) {
		o := newOutages(t, c)
		if o.run(2*o.limit, 8<<10); o.transfers.Load() != 0 {
			t.Errorf("%d snapshots after few entries", o.transfers.Load())
		}
		const size = 1 << 10
		slack := 2 * o.leader.options.SegmentBytes / size // the journal is shortened by segments
		if most := o.run(2*o.limit, size); most > entries+slack || o.transfers.Load() == 0 {
			t.Errorf("the logs had %d entries, and %d snapshots were sent", most, o.transfers.Load())
		}
	})
}
