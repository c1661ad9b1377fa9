package node

import (
	"bytes"
	"errors"
	"fmt"
	"testing"

	"ursula/core/store"
	"ursula/core/store/storetest"
	"ursula/core/stream"
	"ursula/integration/lib/testtier"
)

// TestReadsFromTheEarliestMessage reads on nodes with and without a replica. A second trim passes
// the readers while they are in their first piece.
func TestReadsFromTheEarliestMessage(t *testing.T) {
	onTrio(t, scattered, func(t *testing.T, c *trio) {
		const size, messages = 20_000, 8 // the older ones leave memory
		ctx, name := t.Context(), inGroup(c.peers[0].Node, 1, "kept")
		n := c.without(name).Node
		mustCreate(t, n, creation(name, octets))
		var content []byte
		for i := range messages {
			mustAppend(t, n, addition(name, octets, filler(i, size)))
			content = append(content, filler(i, size)...)
			settled()
		}
		trim := func(at uint64) (info stream.Info) {
			info, err := n.Head(ctx, name)
			if err == nil {
				err = n.writer.trim(ctx, &info, at)
			}
			if settled(); err != nil {
				t.Fatal(err)
			}
			return info
		}
		trim(size)
		earliest := store.ReadRequest{Earliest: true, Max: 1 << 20}
		var pages []*store.Page
		for _, p := range c.peers {
			page, err := p.Read(ctx, name, earliest)
			if err != nil || page.From != size {
				t.Fatalf("%+v, %v", page, err)
			}
			pages = append(pages, page)
		}
		info := trim(size * (messages - 1))
		for _, page := range pages {
			if got, err := storetest.ReadPage(ctx, page); err != nil || !bytes.Equal(got, content[size:]) {
				t.Errorf("%d bytes, %v", len(got), err)
			}
		}
		snapshot := &stream.Published{At: info.Tail, ContentType: octets, Size: 1}
		if _, err := n.Change(ctx, &stream.Command{Op: stream.OpPublish, Name: name, ID: info.ID, Data: []byte("s"), Snapshot: snapshot}); err != nil {
			t.Fatal(err)
		}
		for _, p := range c.peers {
			if _, err := p.Read(ctx, name, earliest); !errors.Is(err, stream.ErrTrimmed) {
				t.Errorf("with a snapshot: %v", err)
			}
		}
	})
}

// Each seek of a client that pages by record begins at the one before, in memory and in cold
// objects.
func TestSeeksContinueFromTheLastOne(t *testing.T) {
	testtier.Slow(t)
	testtier.Large(t)
	onEachEngine(t, func(t *testing.T, n *Node) {
		const name, records, width = "v1/paged", 20_000, 8
		mustCreate(t, n, creation(name, jsonType))
		for i := 0; i < records; i += 1000 {
			var data []byte
			for j := range 1000 {
				data = fmt.Appendf(data, "%d,\n", 100_000+i+j)
			}
			mustAppend(t, n, addition(name, jsonType, data))
		}
		settled()
		info, err := n.Head(t.Context(), name)
		if err != nil {
			t.Fatal(err)
		}
		g, hinted := n.group(name), 0
		for record := uint64(1); record < records; record += 100 {
			var f stream.Found
			g.View(func(m *stream.Machine) { f, _ = m.Seek(name, info.ID, stream.Seek{Number: record}) })
			if mark, near := n.reader.hintsOf(g.ID).near(info.ID, f, record); near && record-mark.Records == 100 {
				hinted++
			}
			for _, sought := range []uint64{record - 1, record, record} {
				if at, err := n.Seek(t.Context(), &info, stream.Seek{Number: sought}); err != nil || at != sought*width {
					t.Fatalf("record %d is at %d, %v", sought, at, err)
				}
			}
		}
		if hinted < records/100*3/4 {
			t.Errorf("%d of %d seeks began at the one before", hinted, records/100)
		}
	})
}
