package node

import (
	"cmp"
	"context"
	"sync/atomic"
	"testing"
	"time"

	"ursula/core/cold/manifest"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/stream"
)

// inOneBucket gives the nodes a bucket with a manifest, and lets them ask each other for statuses.
// The test stores the nodes once they are open.
func (c *trio) inOneBucket() (s shared, nodes map[string]*atomic.Pointer[Node]) {
	s, nodes = newShared(c.t, faultfs.New()), make(map[string]*atomic.Pointer[Node])
	for _, id := range c.ids() {
		nodes[id] = new(atomic.Pointer[Node])
	}
	c.tune = func(o *Options) {
		self := o.Directory.Identity().NodeID
		o.Cluster.Statuses = func(ctx context.Context, member string) (map[uint32]manifest.GroupStatus, error) {
			if err := c.net.Carry(ctx, self, member); err != nil {
				return nil, err
			}
			found := map[uint32]manifest.GroupStatus(nil)
			if n := nodes[member].Load(); n != nil {
				found = n.Cold().Heartbeat.Statuses(ctx)
			}
			return found, c.net.Carry(ctx, member, self)
		}
		*o = s.in(*o)
	}
	return s, nodes
}

// TestTheLeaderOfGroup0IsCutOff lets it reach the bucket still. It takes itself for the leader
// until it misses the others, and confirms nothing; the next leader writes the heartbeat.
func TestTheLeaderOfGroup0IsCutOff(t *testing.T) {
	var s shared
	var nodes map[string]*atomic.Pointer[Node]
	onTrio(t, func(c *trio) { s, nodes = c.inOneBucket() }, func(t *testing.T, c *trio) {
		for _, p := range c.peers {
			nodes[p.id].Store(p.Node)
		}
		time.Sleep(25 * time.Second)
		before, age := heartbeatIn(t, s)
		if age > manifest.HeartbeatEvery+time.Second {
			t.Errorf("the heartbeat is %v old", age)
		}
		for id, g := range before.Groups {
			if g.Term == 0 || g.Age > 1000 {
				t.Errorf("group %d: %+v", id, g)
			}
		}
		var leader *peer
		for _, p := range c.peers {
			if p.groups.Get(0).Engine.Leads() {
				leader = p
			}
		}
		c.net.Isolate(leader.id)
		if !leader.groups.Get(0).Leads() {
			t.Fatal("the leader knows already")
		}
		if found := leader.Cold().Heartbeat.Statuses(t.Context()); len(found) > 0 {
			t.Errorf("a leader without followers confirms %v", found)
		}
		var after *manifest.Heartbeat
		for range 60 {
			time.Sleep(time.Second)
			after, age = heartbeatIn(t, s)
			for id, g := range after.Groups {
				if age := age + time.Duration(g.Age)*time.Millisecond; g.Term == 0 || age > 28*time.Second {
					t.Errorf("group %d was confirmed %v ago: %+v", id, age, g)
				}
			}
		}
		if after.Term <= before.Term || age > manifest.HeartbeatEvery+2*time.Second {
			t.Errorf("after term %d, the heartbeat is of term %d, and %v old", before.Term, after.Term, age)
		}
	})
}

// TestEachLeaderOfGroup0WritesTheHeartbeat also if it does not lead for as long as two heartbeats
// are apart.
func TestEachLeaderOfGroup0WritesTheHeartbeat(t *testing.T) {
	var s shared
	onTrio(t, func(c *trio) {
		s, _ = c.inOneBucket()
		tune := c.tune
		c.tune = func(o *Options) { tune(o); o.HeartbeatEvery = time.Hour }
	}, func(t *testing.T, c *trio) {
		var before uint64
		for range c.peers {
			time.Sleep(time.Minute)
			h, _ := heartbeatIn(t, s)
			if h.Term <= before {
				t.Fatalf("after term %d, the heartbeat is of term %d", before, h.Term)
			}
			before = h.Term
			for _, p := range c.peers {
				if p.groups.Get(0).Engine.Leads() {
					c.net.Isolate(p.id)
					time.Sleep(time.Minute)
					c.net.Heal()
					break
				}
			}
		}
	})
}

func heartbeatIn(t *testing.T, s shared) (*manifest.Heartbeat, time.Duration) {
	t.Helper()
	h, age, err := manifest.ReadHeartbeat(t.Context(), s)
	if err != nil {
		t.Fatal(err)
	}
	return h, age
}

// withRareCheckpoints runs a test on three nodes in one bucket, whose regular checkpoints are five
// minutes apart.
func withRareCheckpoints(t *testing.T, test func(*testing.T, *trio, shared)) {
	var s shared
	var nodes map[string]*atomic.Pointer[Node]
	onTrio(t, func(c *trio) {
		s, nodes = c.inOneBucket()
		tune := c.tune
		c.tune = func(o *Options) { tune(o); o.CheckpointEvery = 5 * time.Minute }
	}, func(t *testing.T, c *trio) {
		for _, p := range c.peers {
			nodes[p.id].Store(p.Node)
		}
		test(t, c, s)
	})
}

// TestEachNodeTellsOfCuts cuts a stream through nodes that do not lead its group. The heartbeat has
// it.
func TestEachNodeTellsOfCuts(t *testing.T) {
	withRareCheckpoints(t, func(t *testing.T, c *trio, s shared) {
		const name = stream.Name("v1/doc")
		command := creation(name, octets)
		command.Data = []byte("secret")
		mustCreate(t, c.peers[0].Node, command)
		time.Sleep(6 * time.Minute) // the bucket has it
		for _, p := range c.peers {
			if p.groups.Get(p.groups.GroupOf(name)).Engine.Leads() {
				continue
			}
			if err := cmp.Or(publish(t.Context(), p.Node, name, 6, "state"), trim(t.Context(), p.Node, name, 6)); err != nil {
				t.Fatal(err)
			}
			break
		}
		time.Sleep(manifest.HeartbeatEvery + time.Second)
		h, _ := heartbeatIn(t, s)
		if listed := h.Groups[c.peers[0].groups.GroupOf(name)].Ended; len(listed) != 1 || listed[0].Name != string(name) || !listed[0].Again {
			t.Errorf("the heartbeat lists %+v", listed)
		}
	})
}

// The proposer of a trim does not know which group applies it, because a split may intervene.
func TestTheGroupThatAppliesATrimTellsOfIt(t *testing.T) {
	withRareCheckpoints(t, func(t *testing.T, c *trio, s shared) {
		const name = stream.Name("v1/doc")
		n, command := c.peers[0].Node, creation(name, octets)
		command.Data = []byte("secret")
		mustCreate(t, n, command)
		time.Sleep(6 * time.Minute) // the bucket has it
		id := n.groups.GroupOf(name)
		info, err := n.reader.Head(t.Context(), name)
		if err = cmp.Or(err, n.proposer.Do(t.Context(), id, &stream.Command{Op: stream.OpTrim, Name: name, ID: info.ID, Position: 3, Automatic: true})); err != nil {
			t.Fatal(err)
		}
		time.Sleep(manifest.HeartbeatEvery + time.Second)
		h, _ := heartbeatIn(t, s)
		if listed := h.Groups[id].Ended; len(listed) != 1 || listed[0].Name != string(name) || !listed[0].Again {
			t.Errorf("the heartbeat lists %+v", listed)
		}
	})
}
