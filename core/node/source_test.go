package node

import (
	"bytes"
	"errors"
	"testing"
	"time"

	"ursula/core/cold/coldobject"
	"ursula/core/node/replica"
	"ursula/core/objstore"
	"ursula/core/store"
	"ursula/core/store/page"
	"ursula/core/store/storetest"
	"ursula/core/stream"
)

// longRead begins to read a stream of some cold and some hot pieces, and returns what it
// has to bring.
func longRead(t *testing.T, n *Node, c *stream.Command) (*store.Page, []byte) {
	t.Helper()
	mustCreate(t, n, c)
	var want []byte
	for i := range 40 {
		data := filler(i, 3000+i)
		mustAppend(t, n, addition(c.Name, octets, data))
		want = append(want, data...)
	}
	settled()
	page, err := n.Read(t.Context(), c.Name, store.ReadRequest{Max: 1 << 20})
	if err != nil || page.Last() || !page.AtTail {
		t.Fatalf("begin to read: %+v, %v", page, err)
	}
	return page, want
}

// What happens to a stream while it is read does not show in the page.
func TestALongReadSeesTheStreamAsItWas(t *testing.T) {
	onEachEngine(t, func(t *testing.T, n *Node) {
		page, want := longRead(t, n, creation("v1/a", octets))
		for i := range 40 { // what is hot becomes cold
			mustAppend(t, n, addition("v1/a", octets, filler(i, 5000)))
		}
		settled()
		mustCreate(t, n, forking(n, "v1/fork", "v1/a", uint64(len(want)), 0))
		mustDelete(t, n, "v1/a") // but for the fork
		settled()
		got, err := storetest.ReadPage(t.Context(), page)
		if err != nil || !bytes.Equal(got, want) {
			t.Errorf("read %d bytes, %v, want %d", len(got), err, len(want))
		}
		if s := n.Stats(); s.Flush.EvictedBytes == 0 || coldReads(n) == 0 {
			t.Errorf("nothing was cold: %+v", s)
		}
	})
}

// What is in memory is read to its end, though the stream is deleted and made again.
func TestALongReadOfRecentBytesSurvivesADeletion(t *testing.T) {
	onEachEngine(t, func(t *testing.T, n *Node) {
		want := filler(1, 10_000)
		c := creation("v1/a", octets)
		c.Data = want
		mustCreate(t, n, c)
		page, err := n.Read(t.Context(), "v1/a", store.ReadRequest{Max: 1 << 20})
		if err != nil || page.Last() {
			t.Fatalf("begin to read: %+v, %v", page, err)
		}
		mustDelete(t, n, "v1/a")
		mustCreate(t, n, creation("v1/a", octets))
		settled()
		if got, err := storetest.ReadPage(t.Context(), page); err != nil || !bytes.Equal(got, want) {
			t.Errorf("read %d bytes, %v, want %d", len(got), err, len(want))
		}
	})
}

// A reader who takes his time keeps no cold object from being deleted. His page ends with an
// error then.
func TestALongReadOfADeletedStreamFails(t *testing.T) {
	onEachEngine(t, func(t *testing.T, n *Node) {
		page, _ := longRead(t, n, creation("v1/a", octets))
		mustDelete(t, n, "v1/a")
		mustCreate(t, n, creation("v1/a", octets))
		settled()
		if objects := n.Stats().Flush.Deleted; objects == 0 {
			t.Error("the cold objects of a deleted stream are kept")
		}
		if got, err := storetest.ReadPage(t.Context(), page); !errors.Is(err, stream.ErrNotFound) {
			t.Errorf("read %d bytes, %v", len(got), err)
		}
	})
}

// pausedReads begins to read a new stream of cold pieces on each node. One has no replica of it.
func pausedReads(t *testing.T, c *trio) (name stream.Name, pages []*store.Page) {
	t.Helper()
	name = inGroup(c.peers[0].Node, 1, "paused")
	first, _ := longRead(t, c.peers[0].Node, creation(name, octets))
	pages = append(pages, first)
	for _, p := range c.peers[1:] {
		page, err := p.Read(t.Context(), name, store.ReadRequest{Max: 1 << 20})
		if err != nil {
			t.Fatal(err)
		}
		pages = append(pages, page)
	}
	return name, pages
}

// firstObject returns the key of the object in which a stream begins.
func firstObject(t *testing.T, n *Node, info *stream.Info) string {
	t.Helper()
	plan, err := n.reader.planner().Plan(t.Context(), page.Range{Name: info.Name, ID: info.ID, To: 1})
	if err != nil {
		t.Fatal(err)
	}
	plan.Objects.Release()
	if plan.Spans[0].Cold == nil {
		t.Fatal("the stream begins in memory")
	}
	return coldobject.At(*plan.Spans[0].Cold).Key()
}

// trimAndSweep trims all bytes of a stream, and waits until its first object is deleted.
func trimAndSweep(t *testing.T, c *trio, n *Node, info *stream.Info) {
	t.Helper()
	key := firstObject(t, n, info)
	trim := &stream.Command{Op: stream.OpTrim, Name: info.Name, ID: info.ID, Position: info.Tail, Automatic: true}
	if _, err := n.Change(t.Context(), trim); err != nil {
		t.Fatal(err)
	}
	for range 60 {
		settled()
		if _, err := c.objects.Stat(t.Context(), key); errors.Is(err, objstore.ErrNotFound) {
			return
		}
	}
	t.Fatalf("%s is not deleted", key)
}

func wantFailedRead(t *testing.T, p *peer, page *store.Page, want error, damaged int64) {
	t.Helper()
	_, err := storetest.ReadPage(t.Context(), page)
	if got := p.reader.objects.Damaged(); !errors.Is(err, want) || got != damaged {
		t.Errorf("node %s: %v, and %d reads count as damaged; want %v and %d", p.id, err, got, want, damaged)
	}
}

func TestObjectsThatATrimHasDeletedAreNoDamage(t *testing.T) {
	onTrio(t, scattered, func(t *testing.T, c *trio) {
		name, pages := pausedReads(t, c)
		info := pages[0].Info
		trimAndSweep(t, c, c.peers[0].Node, &info)
		for i, p := range c.peers {
			s := p.reader.newSource(p.group(name), info, false, false)
			if _, err := s.AppendEnd(t.Context(), 0, 10); !errors.Is(err, stream.ErrTrimmed) {
				t.Errorf("node %s looks for the end of an append: %v", p.id, err)
			}
			s.Close()
			wantFailedRead(t, p, pages[i], stream.ErrTrimmed, 0)
		}
	})
}

// The page began while its replica had a leader. The replica then misses a trim.
func TestObjectsThatOnlyAnOutdatedReplicaNamesAreNoDamage(t *testing.T) {
	onTrio(t, nil, func(t *testing.T, c *trio) {
		name, pages := pausedReads(t, c)
		leader, followers := c.leads(name)
		late := followers[0]
		c.net.Isolate(late.id)
		trimAndSweep(t, c, leader.Node, &pages[0].Info)
		for i, p := range c.peers {
			if p == late {
				wantFailedRead(t, p, pages[i], store.ErrUnavailable, 0)
			}
			pages[i].Release()
		}
		c.net.Heal()
		c.ready()
	})
}

func TestAMissingObjectThatAStreamNeedsIsDamage(t *testing.T) {
	onTrio(t, scattered, func(t *testing.T, c *trio) {
		_, pages := pausedReads(t, c)
		if err := c.objects.Delete(t.Context(), firstObject(t, c.peers[0].Node, &pages[0].Info)); err != nil {
			t.Fatal(err)
		}
		for i, p := range c.peers {
			wantFailedRead(t, p, pages[i], objstore.ErrNotFound, 1)
		}
	})
}

// Reading for longer than a sliding TTL keeps the stream alive.
func TestALongReadKeepsAStreamAlive(t *testing.T) {
	onEachEngine(t, func(t *testing.T, n *Node) {
		c := creation("v1/a", octets)
		c.Expiry = stream.Expiry{TTL: 60}
		page, want := longRead(t, n, c)
		defer page.Release()
		got := bytes.Join(page.Parts, nil)
		for !page.Last() {
			time.Sleep(20 * time.Second)
			if err := page.Advance(t.Context()); err != nil {
				t.Fatalf("after %d bytes: %v", len(got), err)
			}
			got = append(got, bytes.Join(page.Parts, nil)...)
		}
		if !bytes.Equal(got, want) {
			t.Errorf("read %d bytes, want %d", len(got), len(want))
		}
	})
}

// Without a leader a page is served only if it ends below what this replica has: one
// that goes to the end could lack what others have.
func TestReadsWithoutALeader(t *testing.T) {
	onTrio(t, nil, func(t *testing.T, c *trio) {
		one := c.peers[0]
		source, fork := inGroup(one.Node, 0, "source"), inGroup(one.Node, 1, "fork")
		mustCreate(t, one.Node, creation(source, octets))
		mustAppend(t, one.Node, addition(source, octets, filler(1, 20_000)))
		mustCreate(t, one.Node, forking(one.Node, fork, source, 10_000, 0))
		mustAppend(t, one.Node, addition(fork, octets, filler(2, 10_000)))
		c.ready()
		c.net.Isolate(one.id)
		want := append(filler(1, 20_000)[:10_000], filler(2, 10_000)...)
		page, err := one.Read(t.Context(), fork, store.ReadRequest{Max: 15_000})
		if err != nil {
			t.Fatalf("below the tail: %v", err)
		}
		if got, err := storetest.ReadPage(t.Context(), page); err != nil || !bytes.Equal(got, want[:15_000]) {
			t.Errorf("below the tail: %d bytes, %v", len(got), err)
		}
		if _, err := one.Read(t.Context(), fork, store.ReadRequest{Max: 1 << 20}); !errors.Is(err, store.ErrUnavailable) {
			t.Errorf("to the tail: %v", err)
		}
		c.net.Heal()
		c.ready()
	})
}

// A stream goes to a new group while clients read it on nodes with and without a replica, and is
// deleted then. They read it to its end.
func TestALongReadSurvivesASplitAndADeletion(t *testing.T) {
	onMoving(t, withOneGroup, func(t *testing.T, m *moving) {
		name, want := splitStreams()[1], filler(1, 10_000)
		c := creation(name, octets)
		c.Data = want
		mustCreate(t, m.peers[0].Node, c)
		var pages []*store.Page
		for _, p := range m.peers {
			page, err := p.Read(t.Context(), name, store.ReadRequest{Max: 1 << 20})
			if err != nil {
				t.Fatalf("node %s begins to read: %v", p.id, err)
			}
			pages = append(pages, page)
		}
		if _, err := m.peers[4].Splitter().Split(t.Context(), 0, false); err != nil {
			t.Fatal(err)
		}
		m.await("the split", m.hasSplit)
		mustDelete(t, m.peers[1].Node, name)
		for i, page := range pages {
			if got, err := storetest.ReadPage(t.Context(), page); err != nil || !bytes.Equal(got, want) {
				t.Errorf("node %s reads %d bytes, %v, want %d", m.peers[i].id, len(got), err, len(want))
			}
		}
		time.Sleep(2 * replica.LeaseTime)
		for _, p := range m.peers[:3] {
			p.groups.Get(1).View(func(m *stream.Machine) {
				if held := m.Pinned(); len(held) > 0 {
					t.Errorf("node %s keeps %v, which nobody reads any more", p.id, held)
				}
			})
		}
	})
}
