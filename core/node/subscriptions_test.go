package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/node/replica"
	"ursula/core/stream"
	"ursula/core/subscription"
	"ursula/core/subscription/wake"
)

// Time is virtual, and passes only while messages travel, so it counts the round trips.
func TestSubscriptionsAskForManyStreamsAtOnce(t *testing.T) {
	const roundTrip, count = 10 * time.Millisecond, 200
	onTrio(t, scattered, func(t *testing.T, c *trio) {
		var names []stream.Name
		var keys []string
		var batch stream.MetadataBatch
		home := "sub/" + inHome(c.peers[0].Node, 1)
		for i := range count {
			names = append(names, numbered(i))
			keys = append(keys, fmt.Sprintf("link/%s/%c", home[len("sub/"):], 'à'+i%2)+fmt.Sprint(i))
			if i%20 == 0 {
				create := creation(names[i], octets)
				create.Data = filler(i, i+1)
				mustCreate(t, c.peers[0].Node, create)
				batch.Sets = append(batch.Sets, stream.MetadataSet{Key: keys[i], Value: create.Data})
			}
		}
		if err := c.peers[0].Metadata().Commit(t.Context(), home, batch); err != nil {
			t.Fatal(err)
		}
		for _, p := range c.peers {
			began := time.Now()
			infos, err := p.Streams().Tails(t.Context(), names)
			if err != nil {
				t.Fatal(err)
			}
			values, err := p.Metadata().GetAll(t.Context(), home, keys)
			if err != nil {
				t.Fatal(err)
			}
			if trips := time.Since(began) / roundTrip; trips > 12 {
				t.Errorf("node %s takes %d round trips", p.id, trips)
			}
			for i, info := range infos {
				want := stream.Info{}
				if i%20 == 0 {
					want = stream.Info{Name: names[i], Tail: uint64(i + 1)}
				}
				if info.Name != want.Name || info.Tail != want.Tail || (info.Touched == 0) != (want.Tail == 0) || len(values[i]) != int(want.Tail) {
					t.Fatalf("node %s, stream %d: %+v, and an entry of %d bytes", p.id, i, info, len(values[i]))
				}
			}
		}
	})
}

// inHome returns the id of a subscription whose entries are in a group.
func inHome(n *Node, group uint32) string {
	for i := 0; ; i++ {
		if id := fmt.Sprint("s", i); n.groups.Map().Home("sub/"+id) == group {
			return id
		}
	}
}

// listPaths lists to the end, and returns the sorted paths and the stamps that the listing has
// reached.
func listPaths(ctx context.Context, n *Node, prefix string, after wake.Stamps) (paths []string, reached wake.Stamps, err error) {
	cursor := subscription.Cursor{After: after}
	for more := true; more; more = len(cursor.Groups) > 0 {
		var found []stream.Info
		if found, cursor, err = n.Streams().List(ctx, prefix, cursor); err != nil {
			return nil, nil, err
		}
		for _, info := range found {
			paths = append(paths, info.Name.Path())
		}
	}
	slices.Sort(paths)
	return paths, cursor.Reached, nil
}

// eachListed visits the streams that a subscription finds under a prefix, until visit returns
// false.
func eachListed(ctx context.Context, n *Node, prefix string, visit func(stream.Info) bool) error {
	for cursor := (subscription.Cursor{}); ; {
		found, next, err := n.Streams().List(ctx, prefix, cursor)
		if err != nil || slices.ContainsFunc(found, func(info stream.Info) bool { return !visit(info) }) || len(next.Groups) == 0 {
			return err
		}
		cursor = next
	}
}

// The stamps from one node hold on all others, with or without a replica, and in the children of
// later splits.
func TestListingsResumeAtTheirStamps(t *testing.T) {
	onTrio(t, scattered, func(t *testing.T, c *trio) {
		create := func(prefix string) (paths []string) {
			for i := range 8 {
				paths = append(paths, fmt.Sprint(prefix, i))
				mustCreate(t, c.peers[0].Node, creation(stream.Name("v1/"+paths[i]), octets))
			}
			return paths
		}
		var stamps wake.Stamps
		want := func(paths []string) {
			t.Helper()
			after := stamps
			for _, p := range c.peers {
				got, reached, err := listPaths(t.Context(), p.Node, "v1/", after)
				if stamps = reached; err != nil || !slices.Equal(got, paths) {
					t.Fatalf("node %s lists %v after %v, want %v: %v", p.id, got, after, paths, err)
				}
			}
		}
		want(create("a"))
		want(nil)
		mustAppend(t, c.peers[1].Node, addition("v1/a3", octets, []byte("x")))
		want([]string{"a3"})

		before := create("b")
		c.split(c.split(1, true), false)
		want(append(before, create("c")...))
		want(nil)
	})
}

// A stream that changes behind a listing's cursor is found by the next listing. A log in memory has
// no stamps.
func TestAListingReachesTheStampOfItsFirstPage(t *testing.T) {
	onEachEngineWith(t, func(o *Options) { o.Groups, o.CacheStreams = 1, 1000 }, func(t *testing.T, n *Node) {
		var created sync.WaitGroup
		for i := range replica.MaxListed + 1 {
			created.Go(func() { mustCreate(t, n, creation(numbered(i), octets)) })
		}
		created.Wait()
		_, cursor, err := n.Streams().List(t.Context(), "v1/", subscription.Cursor{})
		mustAppend(t, n, addition(numbered(0), octets, []byte("x")))
		for err == nil && len(cursor.Groups) > 0 {
			_, cursor, err = n.Streams().List(t.Context(), "v1/", cursor)
		}
		if durable := n.options.Engine.Durable(); err != nil || durable != (len(cursor.Reached) > 0) {
			t.Fatalf("reached %v: %v", cursor.Reached, err)
		}
		got, _, err := listPaths(t.Context(), n, "v1/", cursor.Reached)
		if err != nil || !slices.Contains(got, "0") || len(cursor.Reached) > 0 && len(got) > 1 {
			t.Errorf("the next listing has %v: %v", got, err)
		}
	})
}

// Correcting a clock revives a stream without changing it, if no command has recorded the expiry.
func TestStampsDoNotPassAStreamThatAWrongClockHides(t *testing.T) {
	var ahead atomic.Int64
	tune := func(o *Options) { o.Now = func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) } }
	onEachEngineWith(t, tune, func(t *testing.T, n *Node) {
		job := creation("v1/job", octets)
		job.Expiry = stream.Expiry{TTL: 3600}
		mustCreate(t, n, job)
		synctest.Wait()
		ahead.Store(int64(2 * time.Hour))
		first, reached, firstErr := listPaths(t.Context(), n, "v1/", wake.Stamps{})
		ahead.Store(0)
		next, _, err := listPaths(t.Context(), n, "v1/", reached)
		if err = errors.Join(firstErr, err); err != nil || len(first)+len(next) == 0 {
			t.Errorf("no listing has the stream: %v", err)
		}
	})
}
