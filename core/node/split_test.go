package node

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"ursula/core/routing"
	"ursula/core/stream"
	"ursula/integration/lib/testtier"
)

// split splits a group on the node that leads it, and returns the new group, or 0 if the old one
// has no slots any more.
func (c *trio) split(group uint32, all bool) (number uint32) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), time.Minute)
	defer cancel()
	for {
		for _, p := range c.peers {
			if p.Node == nil || !p.groups.Leads(group) {
				continue
			}
			number, err := p.Splitter().Split(ctx, group, all)
			if err == nil || errors.Is(err, routing.ErrFull) {
				return number
			}
		}
		if ctx.Err() != nil {
			c.t.Fatalf("group %d cannot be split", group)
		}
		time.Sleep(50 * time.Millisecond)
	}
}

// writing appends to streams through all nodes until it is stopped.
type writing struct {
	stop  chan struct{}
	done  sync.WaitGroup
	wrote []string // by stream
}

func (c *trio) write(names []stream.Name) *writing {
	w := &writing{stop: make(chan struct{}), wrote: make([]string, len(names))}
	for i, name := range names {
		w.done.Go(func() {
			for n := 0; ; n++ {
				select {
				case <-w.stop:
					return
				case <-time.After(50 * time.Millisecond):
				}
				data := fmt.Sprint(n, ";", string(filler(n, 200)))
				if _, err := c.peers[n%len(c.peers)].Append(c.t.Context(), addition(name, octets, []byte(data))); err != nil {
					c.t.Errorf("append to %s: %v", name, err)
					return
				}
				w.wrote[i] += data
			}
		})
	}
	return w
}

func (w *writing) end() []string {
	close(w.stop)
	w.done.Wait()
	return w.wrote
}

// A write to a stream that has moved costs the old group nothing, once the node knows the new one.
func TestWritesGoStraightToANewGroup(t *testing.T) {
	onTrio(t, nil, func(t *testing.T, c *trio) {
		n := c.peers[0].Node
		number := c.split(0, true)
		time.Sleep(2 * time.Second)
		name := inGroup(n, 0, "a") // at first
		if now := n.groups.GroupOf(name); now != number {
			t.Fatalf("%s is in group %d, want %d", name, now, number)
		}
		before := n.groups.Get(0).Raft.Applied()
		mustCreate(t, n, creation(name, octets))
		if _, err := n.Append(t.Context(), addition(name, octets, []byte("x"))); err != nil {
			t.Fatal(err)
		}
		if err := n.Delete(t.Context(), name); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second) // followers hear of it
		if after := n.groups.Get(0).Raft.Applied(); after != before {
			t.Errorf("the old group has %d more commands", after-before)
		}
	})
}

// Groups split while clients write through all nodes, which need not know of it: streams, forks,
// lists and metadata entries are where they were, also after a restart.
func TestGroupsSplitUnderWrites(t *testing.T) {
	onTrio(t, nil, func(t *testing.T, c *trio) {
		n := c.peers[0].Node
		var names []stream.Name
		for i := range 12 {
			names = append(names, inGroup(n, uint32(i%2), fmt.Sprint("s", i)))
			mustCreate(t, n, creation(names[i], octets))
		}
		home := "sub/one"
		commit := stream.MetadataBatch{Sets: []stream.MetadataSet{{Key: home, Value: []byte("value")}}}
		if err := n.Metadata().Commit(t.Context(), home, commit); err != nil {
			t.Fatal(err)
		}
		w := c.write(names)
		for _, group := range []uint32{0, 1, 4, 0} {
			time.Sleep(200 * time.Millisecond)
			c.split(group, false)
		}
		time.Sleep(2 * time.Second)
		c.split(n.groups.Map().Home(home), true)
		time.Sleep(2 * time.Second)
		want := w.end()
		check := func() {
			for i, name := range names {
				c.wantContent(name, want[i])
			}
			for _, p := range c.peers {
				if value, _, err := p.Metadata().Get(t.Context(), home, home); string(value) != "value" || err != nil {
					t.Errorf("node %s: the entry is %q, %v", p.id, value, err)
				}
				var listed []stream.Name
				if err := eachListed(t.Context(), p.Node, "v1/", func(i stream.Info) bool { listed = append(listed, i.Name); return true }); err != nil {
					t.Errorf("node %s lists streams: %v", p.id, err)
				}
				slices.Sort(listed)
				if listed = slices.Compact(listed); !slices.Equal(listed, slices.Sorted(slices.Values(names))) {
					t.Errorf("node %s lists %v", p.id, listed)
				}
			}
		}
		check()
		for _, p := range c.peers {
			c.crash(p, rand.New(rand.NewPCG(1, 1)))
			c.start(p)
		}
		c.ready()
		check()
		for _, name := range names {
			mustDelete(t, c.peers[0].Node, name)
		}
		if err := c.peers[0].Metadata().Commit(t.Context(), home, stream.MetadataBatch{Sets: []stream.MetadataSet{{Key: home}}}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute) // groups give their objects back, one after the other
		c.wantEmpty()
	})
}

// The history of all kinds of clients is linearizable, and no request fails, while groups split.
// Nodes lose power in between.
func TestTheModelHoldsThroughSplits(t *testing.T) {
	testtier.Slow(t)
	modelThroughSplits(t, nil)
}

// The same on nodes that do not have all groups.
func TestTheModelHoldsThroughSplitsElsewhere(t *testing.T) {
	testtier.Slow(t)
	modelThroughSplits(t, scattered)
}

func modelThroughSplits(t *testing.T, adjust func(*trio)) {
	t.Helper()
	onTrio(t, adjust, func(t *testing.T, c *trio) {
		rng, clients := rand.New(rand.NewPCG(3, 13)), c.newWorkload(3)
		groups := uint32(4)
		for round := range 5 {
			clients.during(func() {
				time.Sleep(time.Second)
				if c.split(rng.Uint32N(groups), rng.IntN(4) == 0) != 0 {
					groups++
				}
				time.Sleep(time.Second)
			})
			if round%2 == 1 {
				p := c.peers[rng.IntN(len(c.peers))]
				c.crash(p, rng)
				c.start(p)
				c.ready()
			}
		}
		clients.verify()
	})
}
