package node

import (
	"fmt"
	"slices"
	"testing"

	"ursula/core/cold"
	"ursula/core/node/buckets"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/stream"
	"ursula/integration/lib/testtier"
)

const listedPage = 1000

// withStreams returns a node in memory with many groups, and the sorted names of its streams.
func withStreams(tb testing.TB, count int, name func(n *Node, i int) stream.Name) (n *Node, all []stream.Name) {
	disk := faultfs.New()
	n, err := Open(tb.Context(), Options{
		FS:         disk,
		Objects:    objectsOn(disk, Memory),
		Dir:        "data",
		Engine:     Memory,
		Groups:     32,
		Watermarks: cold.Watermarks{Flush: 1 << 20, Evict: 2 << 20, Reject: 4 << 20},
	})
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() { n.Close() })
	for i := range count {
		all = append(all, name(n, i))
		if _, err := n.Create(tb.Context(), creation(all[i], octets)); err != nil {
			tb.Fatal(err)
		}
	}
	slices.Sort(all)
	return n, all
}

func spreadName(_ *Node, i int) stream.Name { return stream.Name(fmt.Sprintf("v1/s%06d", i)) }

// listAll lists page by page, and counts the streams that the groups have sent.
func listAll(tb testing.TB, n *Node, limit int) (all []stream.Name, received int) {
	for after, more := stream.Name(""), true; more; after = all[len(all)-1] {
		l := buckets.NewListing(n.groups, "v1/", after, limit)
		found, again, err := l.Run(tb.Context())
		if err != nil || again && len(found) != limit {
			tb.Fatalf("%d streams after %q, %v", len(found), after, err)
		}
		all, more, received = append(all, names(found)...), again, received+l.Received
	}
	return all, received
}

// A full listing fetches each stream a few times at most, also if runs of names are in one group.
func TestAFullListingIsLinear(t *testing.T) {
	testtier.Slow(t)
	testtier.Large(t)
	inRuns := func(n *Node, i int) stream.Name {
		for try := 0; ; try++ {
			if name := stream.Name(fmt.Sprintf("v1/s%06d-%d", i, try)); n.groups.GroupOf(name) == uint32(i/700%32) {
				return name
			}
		}
	}
	for _, c := range []struct {
		what string
		name func(*Node, int) stream.Name
		most int
	}{{"spread", spreadName, 2}, {"in runs", inRuns, 4}} {
		n, want := withStreams(t, 12_000, c.name)
		got, received := listAll(t, n, listedPage)
		if !slices.Equal(got, want) || received > c.most*len(want) {
			t.Errorf("%s: %d of %d streams are listed, for which the groups sent %d", c.what, len(got), len(want), received)
		}
	}
}

func TestListingsWithSmallPages(t *testing.T) {
	n, want := withStreams(t, 200, spreadName)
	for _, limit := range []int{1, 7, 199, 200} {
		if got, _ := listAll(t, n, limit); !slices.Equal(got, want) {
			t.Errorf("in pages of %d: %q", limit, got)
		}
	}
}

func BenchmarkFullListing(b *testing.B) {
	for _, count := range []int{10_000, 100_000} {
		b.Run(fmt.Sprint(count), func(b *testing.B) {
			n, _ := withStreams(b, count, spreadName)
			for b.Loop() {
				listAll(b, n, listedPage)
			}
		})
	}
}
