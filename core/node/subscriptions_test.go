package node

import (
	"context"
	"fmt"
	"testing"
	"time"

	"ursula/core/replication/forward"
	"ursula/core/stream"
)

// release07 answers lists as release 0.7 does, which ignores the fields that it does not know.
type release07 struct{ forward.Node }

func (n release07) ListHere(ctx context.Context, l *forward.List) (forward.Listed, error) {
	return n.Node.ListHere(ctx, &forward.List{Group: l.Group, Prefix: l.Prefix, First: l.First, Limit: l.Limit, Metadata: l.Metadata, Home: l.Home})
}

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
			keys = append(keys, fmt.Sprintf("link/%s/%c", home[len("sub/"):], 'à'+i%2)+fmt.Sprint(i)) // they differ inside a character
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
		for _, release := range []string{"this", "0.7"} {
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
					t.Errorf("node %s takes %d round trips to members of release %s", p.id, trips, release)
				}
				for i, info := range infos {
					want := stream.Info{}
					if i%20 == 0 {
						want = stream.Info{Name: names[i], Tail: uint64(i + 1)}
					}
					if info.Name != want.Name || info.Tail != want.Tail || (info.Touched == 0) != (want.Tail == 0) || len(values[i]) != int(want.Tail) {
						t.Fatalf("node %s, release %s, stream %d: %+v, and an entry of %d bytes", p.id, release, i, info, len(values[i]))
					}
				}
			}
			for _, p := range c.peers {
				c.calls.Serve(p.id, forward.NewServer(release07{p.Peer()}))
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
