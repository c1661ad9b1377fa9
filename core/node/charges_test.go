package node

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"

	"ursula/core/stream"
)

func TestEveryMemberListsDeletedStreamsWithTheirForks(t *testing.T) {
	onTrio(t, scattered, func(t *testing.T, c *trio) {
		n := c.peers[0].Node
		var sources []stream.Name
		forks := make(map[stream.Name][]stream.Name)
		for i := range 5 {
			source := stream.Name(fmt.Sprint("v1/source", i))
			create := creation(source, octets)
			create.Data = []byte("0123456789")
			mustCreate(t, n, create)
			for j := range i + 1 {
				fork := stream.Name(fmt.Sprint("v1/fork", i, "-", j))
				create := creation(fork, "")
				create.Fork = &stream.Fork{Source: source, Requested: stream.Offset{Position: stream.CurrentTail}}
				mustCreate(t, n, create)
				forks[source] = append(forks[source], fork)
			}
			mustDelete(t, n, source)
			sources = append(sources, source)
		}
		for _, p := range c.peers {
			var listed []stream.Name
			for after, more := stream.Name(""), true; more; after = listed[len(listed)-1] {
				found, next, err := p.Buckets().Charges(t.Context(), stream.PinnedDeleted, "v1/s", after, 2)
				if more = next; err != nil || len(found) == 0 || len(found) > 2 {
					t.Fatalf("node %s: %+v, %v", p.id, found, err)
				}
				for _, s := range found {
					if listed = append(listed, s.Name); s.Charge.Bytes != 10 || !slices.Equal(s.Charge.Forks, forks[s.Name]) {
						t.Errorf("node %s: %s has %+v", p.id, s.Name, s.Charge)
					}
				}
			}
			if !slices.Equal(listed, sources) {
				t.Errorf("node %s lists %v", p.id, listed)
			}
			if info, err := p.Head(t.Context(), "v1/fork0-0"); err != nil || info.Fork.Origin() != sources[0] || info.Fork.At != 10 {
				t.Errorf("node %s: %+v, %v", p.id, info, err)
			}
		}
	})
}

func TestAPendingForkIsListedWithItsCharge(t *testing.T) {
	withStalledCopy(t, func(t *testing.T, n *Node, repeat func() error, resume func()) {
		check := func(pending bool, bytes int64) {
			t.Helper()
			found, _, err := n.Buckets().Charges(t.Context(), stream.AllCharged, "v1/", "", 10)
			if err != nil || len(found) != 1 || found[0].Name != "v1/fork" || found[0].Charge.Pending != pending || found[0].Charge.Bytes != bytes {
				t.Fatalf("%+v, %v", found, err)
			}
			wantStored(t, n, "v1", 1, int(bytes))
		}
		check(true, 0)
		resume()
		if err := repeat(); err != nil {
			t.Fatal(err)
		}
		check(false, 4)
		if info, err := n.Head(t.Context(), "v1/fork"); err != nil || !info.Fork.Copied() || info.Fork.Origin() != "aaaa/doc" {
			t.Errorf("%+v, %v", info.Fork, err)
		}
	})
}

func TestAPageNamesALimitedNumberOfForks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const sources = 11
		n := openInterrupted(t, new(interruption))
		defer closeNode(t, n)
		for i := range sources {
			source := stream.Name(fmt.Sprintf("v1/source%02d", i))
			mustCreate(t, n, creation(source, octets))
			for j := range stream.MaxNamedForks + 1 {
				mustCreate(t, n, forking(n, stream.Name(fmt.Sprintf("v1/f%d-%03d", i, j)), source, 0, 0))
			}
			mustDelete(t, n, source)
		}
		found, more, err := n.Buckets().Charges(t.Context(), stream.PinnedDeleted, "v1/", "", 1000)
		if err != nil || len(found) != sources-1 || !more {
			t.Fatalf("%d streams, %v, %v", len(found), more, err)
		}
		if c := found[0].Charge; c.ForkCount != stream.MaxNamedForks+1 || len(c.Forks) != stream.MaxNamedForks || c.Forks[99] != "v1/f0-099" {
			t.Errorf("%+v", c)
		}
	})
}
