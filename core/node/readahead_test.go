package node

import (
	"bytes"
	"strings"
	"testing"

	"ursula/core/cold"
	"ursula/core/objstore/blockcache"
	"ursula/core/objstore/objstoretest"
	"ursula/core/store"
	"ursula/core/store/storetest"
	"ursula/core/stream"
)

// A node requests the objects of a stream together, whether it plans with a replica or through
// another node.
func TestAColdStreamIsRequestedAtOnce(t *testing.T) {
	onTrio(t, scattered, func(t *testing.T, c *trio) {
		name := inGroup(c.peers[0].Node, 1, "cold")
		mustCreate(t, c.peers[0].Node, creation(name, octets))
		var want []byte
		for i := range 14 {
			want = append(want, filler(i, 40_000)...)
			mustAppend(t, c.peers[0].Node, addition(name, octets, filler(i, 40_000)))
			settled()
		}
		for _, p := range c.peers {
			n := p.Node
			for _, how := range []string{"page", "records", "catch-up"} {
				distant := &objstoretest.Distant{Conditional: c.objects}
				cache, err := blockcache.Open(distant, blockcache.Options{})
				if err != nil {
					t.Fatal(err)
				}
				r := &reader{groups: n.groups, proposer: n.reader.proposer, objects: cold.NewReader(cache, 0), pieceBytes: store.PieceBytes}
				var got []byte
				var catchUp store.CatchUp
				for len(got) < len(want) {
					q := store.ReadRequest{From: offset(n, name, uint64(len(got))), Max: stream.MaxOffset, Records: how == "records"}
					var page *store.Page
					if how == "catch-up" {
						q.Max = 30_000
						page, err = catchUp.Read(t.Context(), r, name, q)
					} else {
						page, err = r.Read(t.Context(), name, q)
					}
					if err != nil {
						t.Fatal(err)
					}
					data, err := storetest.ReadPage(t.Context(), page)
					if err != nil {
						t.Fatal(err)
					}
					got = append(got, data...)
				}
				catchUp.Close()
				cache.Close()
				all := distant.Take(func(key string) bool { return strings.HasSuffix(key, ".cold") })
				if !bytes.Equal(got, want) || len(all) < 11 || all.Waves() > 3 {
					t.Errorf("node %s, %s: %d requests in %d waves, or other bytes", p.id, how, len(all), all.Waves())
				}
			}
		}
	})
}
