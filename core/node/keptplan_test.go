package node

import (
	"bytes"
	"testing"

	"ursula/core/store"
	"ursula/core/store/storetest"
)

// TestAColdReadElsewhereTakesFewCalls reads a stream of many pieces, most of them in cold objects, on a
// node without its group. The calls are about the bytes in the leader's memory.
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
