package node

import (
	"bytes"
	"testing"
	"time"

	"ursula/core/storage/vfs/faultfs"
	"ursula/core/store"
	"ursula/core/store/storetest"
	"ursula/core/stream"
)

// TestAColdReadElsewhereTakesFewCalls reads a stream of many pieces, most of them in cold objects,
// on a node without its group. The calls are about the bytes in the leader's memory.
func TestAColdReadElsewhereTakesFewCalls(t *testing.T) {
	onTrio(t, scattered, func(t *testing.T, c *trio) {
		name := inGroup(c.peers[0].Node, 1, "cold")
		reader := c.without(name).Node
		mustCreate(t, reader, creation(name, octets))
		var want []byte
		for i := range 20 {
			data := filler(i, 30_000)
			mustAppend(t, reader, addition(name, octets, data))
			want = append(want, data...)
			settled()
		}
		before := reader.plans.Stats().Queries
		page, err := reader.Read(t.Context(), name, store.ReadRequest{From: offset(reader, name, 0), Max: 1 << 20})
		if err != nil {
			t.Fatal(err)
		}
		if got, err := storetest.ReadPage(t.Context(), page); err != nil || !bytes.Equal(got, want) {
			t.Errorf("%d of %d bytes, %v", len(got), len(want), err)
		}
		pieces := uint64(smallWatermarks.Evict) / reader.options.PieceBytes
		if asked := reader.plans.Stats().Queries - before; uint64(asked) > pieces+4 {
			t.Errorf("%d queries for %d pieces in memory", asked, pieces)
		}
	})
}

// An edge whose slot map predates a split is sent from the parent to the child for each piece. The
// two groups have objects with the same numbers, so a plan of the child would also pass the
// checksums of the parent's objects.
func TestAKeptPlanKeepsItsGroup(t *testing.T) {
	onTrio(t, withOneGroup, func(t *testing.T, c *trio) {
		writer, stays, moves := c.peers[0].Node, splitStreams()[0], splitStreams()[1]
		c.split(0, false)
		time.Sleep(10 * time.Second)
		term := func(name stream.Name) uint64 {
			leader, _ := c.leads(name)
			return leader.group(name).Engine.Term()
		}
		for term(stays) != term(moves) { // an object's number begins with the term
			behind := stays
			if term(moves) < term(stays) {
				behind = moves
			}
			_, followers := c.leads(behind)
			c.move(behind, followers[0])
			settled()
		}
		for _, name := range []stream.Name{stays, moves} {
			// An object's number ends with a counter that starts at random.
			leader, _ := c.leads(name)
			numbers, last := &leader.store.get(leader.group(name).ID).objects, term(name)<<stream.ObjectTermShift+counterStarts*3/2
			numbers.mu.Lock()
			numbers.last = last
			numbers.mu.Unlock()
		}
		mustCreate(t, writer, creation(stays, octets))
		mustCreate(t, writer, creation(moves, octets))
		var want []byte
		for i := range 8 {
			want = append(want, filler(i, 40_000)...)
			mustAppend(t, writer, addition(moves, octets, filler(i, 40_000)))
			settled()
			mustAppend(t, writer, addition(stays, octets, bytes.Repeat([]byte("X"), 40_000)))
			settled()
		}

		o := small(t, faultfs.New(), Memory)
		o.NodeID, o.Groups, o.Objects = "edge", 1, func() (Objects, error) { return together{c.objects}, nil }
		o.Cluster = &Cluster{Calls: c.calls.From("edge"), Peers: c.ids, Replicas: func(uint32) []string { return c.ids() }}
		edge, err := OpenEdge(o) // nothing follows the shared map for it
		if err != nil {
			t.Fatal(err)
		}
		defer closeNode(t, edge)
		page, err := edge.Read(t.Context(), moves, store.ReadRequest{Max: 1 << 20})
		if err != nil {
			t.Fatal(err)
		}
		if got, err := storetest.ReadPage(t.Context(), page); err != nil || !bytes.Equal(got, want) {
			t.Errorf("read %d of %d bytes, of which %d are the other stream's: %v", len(got), len(want), bytes.Count(got, []byte("X")), err)
		}
	})
}
