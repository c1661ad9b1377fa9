package node

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"ursula/core/replication/forward"
	"ursula/core/replication/forward/forwardtest"
	"ursula/core/replication/group"
	"ursula/core/replication/raftgroup/rafttest"
	"ursula/core/store"
	"ursula/core/store/namespace"
	"ursula/core/stream"
)

// callsApart has calls between nodes travel although Raft's messages are lost.
func callsApart(c *trio) {
	calls := rafttest.New(2)
	calls.Delay(5 * time.Millisecond)
	c.calls = forwardtest.New(calls)
}

// A stream was made, and a follower's replica has not heard of it: Raft's messages to the
// follower are lost, calls between nodes are not. A request there at once, for the
// head, for bytes or at the tail, waits until the replica has the stream. None is told that
// there is no stream.
func TestAFollowerThatLagsDeniesNothing(t *testing.T) {
	onTrio(t, callsApart, func(t *testing.T, c *trio) {
		for i := range 10 {
			name := numbered(i)
			leader, followers := c.leads(name)
			late := followers[i%2]
			c.net.Cut(func(_, to string) bool { return to == late.id })
			create := creation(name, octets)
			create.Data = []byte("data")
			mustCreate(t, leader.Node, create)
			end := offset(leader.Node, name, 4)
			if knows(late, name) {
				t.Fatal("the follower has the stream already, so nothing is proved")
			}
			wait := askAtOnce(t.Context(), late, name, end)
			time.Sleep(100 * time.Millisecond)
			if knows(late, name) {
				t.Error("the follower has the stream before its messages arrive")
			}
			c.net.Heal()
			if err := wait(); err != nil {
				t.Errorf("stream %d: %v", i, err)
			}
			c.ready()
		}
	})
}

// knows says whether a node's own replica has a stream.
func knows(p *peer, name stream.Name) bool {
	var err error
	p.group(name).View(func(m *stream.Machine) { _, err = m.Stat(name, p.proposer.now()) })
	return err == nil
}

// askAtOnce asks a node in all ways that there are; all of them are to say that the
// stream holds four bytes, and ends there.
func askAtOnce(ctx context.Context, p *peer, name stream.Name, end stream.Offset) (wait func() error) {
	asks := []func() (uint64, error){
		func() (uint64, error) { info, err := p.Head(ctx, name); return info.Tail, err },
	}
	for _, r := range []store.ReadRequest{{Max: 100}, {Max: 100, From: end, Live: true}, {Max: 100, Now: true, Live: true}} {
		asks = append(asks, func() (uint64, error) {
			page, err := p.Read(ctx, name, r)
			if err != nil {
				return 0, err
			}
			defer page.Release()
			return page.Next, nil
		})
	}
	errs := make([]error, len(asks))
	var all sync.WaitGroup
	for i, ask := range asks {
		all.Go(func() {
			tail, err := ask()
			if err == nil && tail != 4 {
				err = errors.New("a wrong tail")
			}
			errs[i] = err
		})
	}
	return func() error {
		all.Wait()
		return errors.Join(errs...)
	}
}

// A follower cannot reach the leader, and the third node reaches both. Bytes below the tail are
// read all the same.
func TestReadsBelowTheTailWithoutALinkToTheLeader(t *testing.T) {
	onTrio(t, nil, func(t *testing.T, c *trio) {
		mustCreate(t, c.peers[0].Node, creation("v1/s", octets))
		mustAppend(t, c.peers[0].Node, addition("v1/s", octets, filler(0, 1000)))
		c.wantContent("v1/s", string(filler(0, 1000)))
		leader, follow := c.leads("v1/s")
		c.net.Cut(func(from, to string) bool {
			return from == leader.id && to == follow[0].id || from == follow[0].id && to == leader.id
		})
		for range 3 {
			time.Sleep(time.Minute)
			page, err := follow[0].Read(t.Context(), "v1/s", store.ReadRequest{Max: 10})
			if page.Release(); err != nil {
				t.Error(err)
			}
		}
		c.net.Heal()
		c.ready()
	})
}

// A follower's replica still has a deleted stream with an expiry of its own, and the follower has
// not heard of a change of the bucket's settings. New streams that are made there get the expiry
// that the bucket has for them.
func TestAFollowerThatLagsGivesNoOldExpiry(t *testing.T) {
	onTrio(t, callsApart, func(t *testing.T, c *trio) {
		if err := c.peers[0].Buckets().Create(t.Context(), "docs", namespace.Settings{TTL: 3600}); err != nil {
			t.Fatal(err)
		}
		c.ready()
		time.Sleep(2 * metadataWait) // all nodes know the settings
		leader, followers := c.leads("docs/a")
		old := creation("docs/a", octets)
		old.Expiry.TTL = 60
		mustCreate(t, leader.Node, old)
		time.Sleep(time.Second)
		c.net.Cut(func(_, to string) bool { return to == followers[0].id })
		mustDelete(t, leader.Node, "docs/a")
		if !knows(followers[0], "docs/a") {
			t.Fatal("the follower knows of the deletion already, so nothing is proved")
		}
		followers[0].policy.Adopt(namespace.Bucket{Name: "docs", Settings: namespace.Settings{TTL: 5}})
		for _, name := range []stream.Name{"docs/a", "docs/a/b"} { // both are in one group
			if r, err := followers[0].Create(t.Context(), creation(name, octets)); err != nil || !r.Created || r.Info.Expiry.TTL != 3600 {
				t.Errorf("%+v, %v", r.Info, err)
			}
		}
		c.net.Heal()
		c.ready()
	})
}

// leaveOutdated recreates a stream and changes a metadata entry while Raft's messages to a follower
// are lost. The follower has "old old", and the leader "new.". It needs callsApart.
func leaveOutdated(t *testing.T, c *trio, name stream.Name) (late *peer) {
	t.Helper()
	leader, followers := c.leads(name)
	write := func(content string) {
		mustCreate(t, leader.Node, creation(name, octets))
		mustAppend(t, leader.Node, addition(name, octets, []byte(content)))
		if err := leader.ClusterMetadata("key").Update(t.Context(), func([]byte) ([]byte, error) { return []byte(content), nil }); err != nil {
			t.Fatal(err)
		}
	}
	write("old old")
	time.Sleep(10 * time.Second)
	c.net.Cut(func(_, to string) bool { return to == followers[0].id })
	mustDelete(t, leader.Node, name)
	write("new.")
	return followers[0]
}

func oneGroupWithCallsApart(c *trio) {
	withOneGroup(c)
	callsApart(c)
}

// Each kind of read is the first to find that the replica lags. Only that one waits for it.
func TestAFollowerThatLagsPassesReadsOn(t *testing.T) {
	const name = "v1/s"
	page := func(q store.ReadRequest) func(context.Context, *Node) (bool, error) {
		return func(ctx context.Context, n *Node) (bool, error) {
			page, err := n.Read(ctx, name, q)
			defer page.Release()
			return err == nil && page.Info.Tail == 4 && !page.Info.Unconfirmed, err
		}
	}
	for kind, isCurrent := range map[string]func(context.Context, *Node) (bool, error){
		"below the tail": page(store.ReadRequest{Earliest: true, Max: 2}),
		"to the tail":    page(store.ReadRequest{Max: 100}),
		"at the tail":    page(store.ReadRequest{Now: true, Live: true, Max: 100}),
		"head": func(ctx context.Context, n *Node) (bool, error) {
			info, err := n.Head(ctx, name)
			return info.Tail == 4, err
		},
		"listing": func(ctx context.Context, n *Node) (bool, error) {
			listed, err := n.groups.List(ctx, 0, forward.List{Prefix: name, First: name})
			return len(listed.Streams) == 1 && listed.Streams[0].Tail == 4, err
		},
		"tails": func(ctx context.Context, n *Node) (bool, error) {
			infos, err := subscriptionStreams{groups: n.groups, reader: n}.Tails(ctx, []stream.Name{name})
			return err == nil && infos[0].Tail == 4, err
		},
		"metadata entry": func(ctx context.Context, n *Node) (bool, error) {
			e, err := n.groups.Entry(ctx, 0, "", "key")
			return string(e.Value) == "new.", err
		},
		"metadata entries": func(ctx context.Context, n *Node) (bool, error) {
			values, err := n.Metadata().GetAll(ctx, "", []string{"key"})
			return err == nil && string(values[0]) == "new.", err
		},
		"lineage": func(ctx context.Context, n *Node) (bool, error) {
			_, err := n.store.Lineage(ctx, 0)
			return err == nil, err
		},
	} {
		t.Run(kind, func(t *testing.T) {
			onTrio(t, oneGroupWithCallsApart, func(t *testing.T, c *trio) {
				late := leaveOutdated(t, c, name)
				for _, limit := range []time.Duration{400 * time.Millisecond, 100 * time.Millisecond} {
					began := time.Now()
					if current, err := isCurrent(t.Context(), late.Node); !current || time.Since(began) > limit {
						t.Errorf("current: %v after %v, %v", current, time.Since(began), err)
					}
					time.Sleep(5 * time.Second) // the replica forgets its leader
				}
			})
		})
	}
}

// A lag is found without any read. The node is not ready to start until the replica has caught up,
// and then uses it again.
func TestAFollowerThatLagsIsAvoidedUntilItHasCaughtUp(t *testing.T) {
	onTrio(t, oneGroupWithCallsApart, func(t *testing.T, c *trio) {
		late := leaveOutdated(t, c, "v1/s")
		if err := late.Ready(t.Context()); !errors.Is(err, group.ErrNoLeader) {
			t.Errorf("ready: %v", err)
		}
		time.Sleep(2 * checkPause)
		if late.groups.Has("v1/s") {
			t.Error("live readers wait for a replica that gets no entries")
		}
		c.net.Heal()
		time.Sleep(time.Minute)
		if !late.groups.Has("v1/s") {
			t.Error("the replica is not used again")
		}
	})
}

func TestAFollowerThatLagsServesItsHistoryWithoutALeader(t *testing.T) {
	onTrio(t, oneGroupWithCallsApart, func(t *testing.T, c *trio) {
		late := leaveOutdated(t, c, "v1/s")
		wantContent(t, late.Node, "v1/s", "new.")
		for _, p := range c.peers {
			c.calls.Serve(p.id, nil)
		}
		began := time.Now()
		page, err := late.Read(t.Context(), "v1/s", store.ReadRequest{Max: 2})
		if err != nil || !page.Info.Unconfirmed || time.Since(began) > 2*checkPause {
			t.Errorf("%+v, %v after %v", page, err, time.Since(began))
		}
		page.Release()
	})
}
