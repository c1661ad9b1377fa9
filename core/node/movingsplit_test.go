package node

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"ursula/core/cold"
	"ursula/core/cold/coldobject"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/store/namespace"
	"ursula/core/stream"
	"ursula/integration/lib/testtier"
)

// The tests of the server and of the commands also run this package under the race detector.
const _ = testtier.RaceSkipsSlow

// A group splits while one of its nodes is away, on the word of a node without a replica. All nodes
// find the new group before it has a list. The split ends when both groups have another node in the
// place of the one that is away, which gives up what it had when it is back.
func TestANodeIsReplacedInBothHalves(t *testing.T) {
	onMoving(t, nil, func(t *testing.T, m *moving) {
		a, c, d, e := m.peers[0], m.peers[2], m.peers[3], m.peers[4]
		want := make(map[stream.Name]string)
		for i := range 8 {
			name := inGroup(a.Node, 0, fmt.Sprint("s", i))
			mustCreate(t, a.Node, creation(name, octets))
			want[name] = ""
		}
		write := func() {
			for name := range want {
				for _, p := range m.peers {
					if p.Node != nil {
						data := filler(len(want[name]), 500)
						mustAppend(t, p.Node, addition(name, octets, data))
						want[name] += string(data)
					}
				}
			}
		}
		write()
		m.stop(c)
		made, err := e.Splitter().Split(t.Context(), 0, false)
		if err != nil || made != movingGroups {
			t.Fatalf("split: group %d, %v", made, err)
		}
		write()
		time.Sleep(10 * time.Second)
		if _, into := e.Splitter().Slots(); into[0] != made {
			t.Error("the split has ended without one of the new group's nodes")
		}
		m.replace(0, c.id, d.id)
		m.mu.Lock()
		m.lists = append(m.lists, m.lists[0])
		m.mu.Unlock()
		m.finish(0)
		m.finish(made)
		time.Sleep(time.Second)
		for _, p := range m.peers {
			if p.Node == nil {
				continue
			}
			if slots, into := p.Splitter().Slots(); into[0] != 0 || slots[0] != slots[made] && slots[0] != slots[made]+1 {
				t.Errorf("node %s: the groups have %v slots, and give some to %v", p.id, slots, into)
			}
		}
		m.start(c)
		m.finish(0)
		m.finish(made)
		write()
		for name, content := range want {
			m.wantContent(name, content)
		}
	})
}

// The same, but another node comes to each of the two groups, and the one that leads the old group
// has no replica of the new one.
func TestASplitEndsWhereTheNewGroupIsElsewhere(t *testing.T) {
	onMoving(t, nil, func(t *testing.T, m *moving) {
		c, d, e := m.peers[2], m.peers[3], m.peers[4]
		m.stop(c)
		defer m.start(c)
		made, err := d.Splitter().Split(t.Context(), 0, false)
		if err != nil {
			t.Fatal(err)
		}
		m.await("the new group", func() bool { return m.peers[0].groups.Get(made) != nil && m.peers[1].groups.Get(made) != nil })
		m.mu.Lock()
		m.lists = append(m.lists, slices.Clone(m.lists[0]))
		m.mu.Unlock()
		m.move(0, c.id, d.id)
		if err := m.leader(0).Host().Replica(0).Transfer(t.Context(), d.id); err != nil {
			t.Fatal(err)
		}
		m.move(made, c.id, e.id)
		time.Sleep(10 * time.Second)
		if _, into := d.Splitter().Slots(); into[0] != 0 || d.groups.Get(0).Engine.Replica().Child() != nil {
			t.Error("the split does not end")
		}
	})
}

// A node has the old group of a split, and the new one has moved away. Requests for all groups do
// not wait for it there.
func TestANewGroupThatHasMovedIsNotAwaited(t *testing.T) {
	onMoving(t, nil, func(t *testing.T, m *moving) {
		a, d := m.peers[0], m.peers[3]
		made := m.split(0, false)
		m.await("the split", func() bool { return a.host.slots.HasSplit(0, made) })
		m.mu.Lock()
		m.lists = append(m.lists, slices.Clone(m.lists[0]))
		m.mu.Unlock()
		m.move(made, a.id, d.id)
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if err := a.groups.Follow(ctx, 0, made); err != nil {
			t.Error(err)
		}
	})
}

// What a bucket has is counted once while a group splits.
func TestUsageWhileAGroupSplits(t *testing.T) {
	onMoving(t, withOneGroup, func(t *testing.T, m *moving) {
		e := m.peers[4].Node // this node has to ask the others
		if err := e.Buckets().Create(t.Context(), "docs", namespace.Settings{}); err != nil {
			t.Fatal(err)
		}
		for i := range 20 {
			mustCreate(t, e, creation(stream.Name(fmt.Sprint("docs/", i)), octets))
		}
		split := make(chan struct{})
		var counting sync.WaitGroup
		for i := range 20 {
			counting.Go(func() {
				time.Sleep(time.Duration(i) * time.Millisecond / 4)
				for over := false; !over; {
					select {
					case <-split:
						over = true
					default:
					}
					used, err := e.Buckets().Usage(t.Context(), "docs")
					if err != nil || used.Streams != 20 {
						t.Errorf("%d streams, %v", used.Streams, err)
					}
				}
			})
		}
		made := m.split(0, false)
		m.await("the split", func() bool { return e.host.slots.HasSplit(0, made) })
		close(split)
		counting.Wait()
	})
}

// A node loses its power before a new group's first state is on its disk, and comes back when both
// groups are on others. It can have the new group again.
func TestANewGroupWithoutABeginningIsFilledAgain(t *testing.T) {
	onMoving(t, nil, func(t *testing.T, m *moving) {
		c, d := m.peers[2], m.peers[3]
		made, name := m.loseFirstState(c, d)
		m.move(made, d.id, c.id)
		m.wantContent(name, "")
	})
}

// A node that has lost the first state of a child gets the parent back first, from a snapshot that
// no longer has that state.
func TestANewGroupWithoutABeginningIsFilledBesideItsParent(t *testing.T) {
	onMoving(t, nil, func(t *testing.T, m *moving) {
		c, d := m.peers[2], m.peers[3]
		made, name := m.loseFirstState(c, d)
		m.await("the end of the split", func() bool { return m.leader(0).groups.Get(0).Engine.Replica().Child() == nil })
		if err := m.leader(0).Host().Replica(0).Compact(t.Context()); err != nil {
			t.Fatal(err)
		}
		m.move(0, d.id, c.id)
		m.move(made, d.id, c.id)
		m.wantContent(name, "")
	})
}

// A node is assigned a child before its replica of the parent has applied the split. It is a voter
// of the child, so when another voter fails, the child needs its vote. An empty replica would never
// give it.
func TestALaggingVoterOfAChildStartsFromItsParent(t *testing.T) {
	onMoving(t, nil, func(t *testing.T, m *moving) {
		const parent = 2
		a, c, d, e := m.peers[0], m.peers[2], m.peers[3], m.peers[4]
		m.await("e reaches the leader of group 0, which stores the map of slots", func() bool {
			if c.groups.Leads(0) {
				_ = c.Host().Replica(0).Transfer(t.Context(), a.id) // until it works
			}
			return a.groups.Leads(0) || m.peers[1].groups.Leads(0)
		})
		m.net.Cut(func(from, to string) bool {
			return from == e.id && (to == c.id || to == d.id) || to == e.id && (from == c.id || from == d.id)
		})
		made, err := e.Splitter().Split(t.Context(), parent, false)
		if err != nil {
			t.Fatal(err)
		}
		m.await("the child", func() bool { return c.groups.Leads(made) || d.groups.Leads(made) })
		if err := e.Host().Open(made); !errors.Is(err, errAwaitsParent) {
			t.Errorf("open the child before the parent has split: %v", err)
		}
		leader := m.leader(made)
		m.stop(leader)
		defer m.start(leader)
		m.net.Heal()
		m.await("a leader of the child", func() bool {
			_ = e.Host().Open(made) // as the reconciler does, until there is a replica
			return slices.ContainsFunc(m.peers, func(p *peer) bool { return p.Node != nil && p.groups.Leads(made) })
		})
	})
}

// A parent keeps its child's first state until the child is in the object store. By then a voter
// may have got a new disk, and the parent again. It must not start as a voter of the first
// configuration, which other former voters still believe in.
func TestANewDiskDoesNotStartAChildFromItsFirstState(t *testing.T) {
	onMoving(t, nil, func(t *testing.T, m *moving) {
		a, c, e := m.peers[0], m.peers[2], m.peers[4]
		m.stop(c) // holds the split up
		made, err := e.Splitter().Split(t.Context(), 0, false)
		if err != nil {
			t.Fatal(err)
		}
		m.await("the child", func() bool { return a.groups.Get(made) != nil })
		first := *a.groups.Get(0).Engine.Replica().Child()
		// Node e stands for the new disk: it has neither a replica nor a release position.
		first.Voters = []string{a.id, c.id, e.id}
		m.start(c)
		m.await("the split", func() bool { return e.host.slots.HasSplit(0, made) })
		if err := (splitHost{e.host}).OpenChild(t.Context(), 0, &first); err != nil || e.groups.Get(made) != nil {
			t.Errorf("the node has opened the child, or failed: %v", err)
		}
	})
}

// The same for a new disk that replays the split in the parent's log before it has read the map of
// slots. With a voter that has missed the replacement, it would be a majority of the first
// configuration, and would lose what the others have committed.
func TestANewDiskWithoutTheMapDoesNotVoteInAChild(t *testing.T) {
	var blind atomic.Bool
	onMoving(t, withoutMap("e", &blind), func(t *testing.T, m *moving) {
		const parent = 2
		a, c, d, e := m.peers[0], m.peers[2], m.peers[3], m.peers[4]
		m.stop(e) // holds the split up
		made := m.split(parent, true)
		m.await("the child", func() bool { return c.groups.Leads(made) || d.groups.Leads(made) })
		for range 100 { // more than a follower gets at once
			if err := c.proposer.Do(t.Context(), parent, &stream.Command{Op: stream.OpSweep}); err != nil {
				t.Fatal(err)
			}
		}
		m.start(e)
		m.await("the split", func() bool { return c.host.slots.HasSplit(parent, made) })
		m.mu.Lock()
		m.lists = append(m.lists, slices.Clone(m.lists[parent]))
		m.mu.Unlock()
		m.stop(d)
		m.move(parent, e.id, a.id)
		m.move(made, e.id, a.id)
		name := inGroup(c.Node, parent, "s") // at first
		mustCreate(t, c.Node, creation(name, octets))

		m.stop(e)
		e.disk = faultfs.New()
		blind.Store(true)
		m.start(e)
		m.move(parent, d.id, e.id)
		apart := func(id string) bool { return id == d.id || id == e.id }
		m.net.Cut(func(from, to string) bool { return apart(from) != apart(to) })
		m.start(d)
		time.Sleep(10 * time.Second)
		if d.groups.Leads(made) || e.groups.Leads(made) {
			_, err := d.Head(t.Context(), name)
			t.Errorf("the child has a second leader, which says of an acknowledged stream: %v", err)
		}
	})
}

// A member that has every group opens those that other members report. It may not have read the map
// that plans them yet.
func TestAVoterWithoutTheMapDoesNotOpenAnEmptyChild(t *testing.T) {
	var blind atomic.Bool
	blind.Store(true)
	onMoving(t, withoutMap("e", &blind), func(t *testing.T, m *moving) {
		const parent = 2
		c, d, e := m.peers[2], m.peers[3], m.peers[4]
		m.net.Isolate(e.id)
		made, err := c.Splitter().Split(t.Context(), parent, false)
		if err != nil {
			t.Fatal(err)
		}
		m.await("the child", func() bool { return c.groups.Leads(made) || d.groups.Leads(made) })
		_ = e.Host().Open(made) // as the reconciler does, until there is a replica
		leader := m.leader(made)
		m.stop(leader)
		defer m.start(leader)
		m.net.Heal()
		m.await("a leader of the child", func() bool {
			return slices.ContainsFunc(m.peers, func(p *peer) bool { return p.Node != nil && p.groups.Leads(made) })
		})
	})
}

// withoutMap gives a cluster three groups. While blind is set, a node without group 0 cannot read
// the map of slots.
func withoutMap(id string, blind *atomic.Bool) func(*trio) {
	return func(c *trio) {
		c.groups = 3
		c.tune = func(o *Options) {
			ask := o.Cluster.Metadata
			if o.Directory.Identity().NodeID != id {
				return
			}
			o.Cluster.Metadata = func(ctx context.Context, node, key string, version uint64) ([]byte, uint64, error) {
				if blind.Load() {
					return nil, version, context.DeadlineExceeded
				}
				return ask(ctx, node, key, version)
			}
		}
	}
}

// loseFirstState splits group 0, and crashes c while it has a log of the child and no snapshot.
// When c is back, d has replaced it in both groups. It returns the child, and an empty stream
// there.
func (m *moving) loseFirstState(c, d *peer) (made uint32, name stream.Name) {
	c.disk.Inject(faultfs.Rule{Op: faultfs.OpCreate, Match: "groups/00004/", Err: syscall.ENOSPC})
	made = m.split(0, false)
	m.await("the new group", func() bool { return c.groups.Get(made) != nil && c.groups.Get(made).Raft.Applied() > 0 })
	for i := 0; name == "" || c.groups.CurrentGroup(name) != made; i++ {
		name = stream.Name(fmt.Sprint("v1/s", i))
	}
	mustCreate(m.t, c.Node, creation(name, octets))
	// Make sure that c's log has the stream.
	if err := c.groups.Get(made).Confirm(m.t.Context()); err != nil {
		m.t.Fatal(err)
	}
	m.crash(c, rand.New(rand.NewPCG(1, 1)))
	m.mu.Lock()
	m.lists = append(m.lists, slices.Clone(m.lists[0]))
	m.mu.Unlock()
	m.move(0, c.id, d.id)
	m.move(made, c.id, d.id)
	m.start(c)
	m.finish(0)
	return made, name
}

// A child returns shared objects to its parent, on the goroutine that flushes all groups of the
// node. A parent without a quorum must not keep that goroutine, or appends to other groups would
// wait for memory.
func TestAParentWithoutAQuorumDoesNotHoldUpFlushes(t *testing.T) {
	onMoving(t, nil, func(t *testing.T, m *moving) {
		const parent = 2
		a, b, c, d, e := m.peers[0], m.peers[1], m.peers[2], m.peers[3], m.peers[4]
		moved, other := inGroup(c.Node, parent, "s"), inGroup(c.Node, 0, "s")
		flush := func(name stream.Name, group uint32) {
			for i := range 4 {
				mustAppend(t, c.Node, addition(name, octets, filler(i, int(smallWatermarks.Flush)/3)))
			}
			m.await("a flush", func() bool { return c.store.get(group).Unflushed() < smallWatermarks.Flush })
		}
		mustCreate(t, c.Node, creation(moved, octets))
		mustCreate(t, c.Node, creation(other, octets))
		flush(moved, parent)
		made := m.split(parent, true)
		m.await("the split", func() bool { return c.host.slots.HasSplit(parent, made) })
		m.mu.Lock()
		m.lists = append(m.lists, slices.Clone(m.lists[parent]))
		m.mu.Unlock()
		m.move(made, d.id, a.id)
		m.move(made, e.id, b.id)
		for _, id := range []uint32{0, made} {
			m.await("c leads", func() bool {
				for _, p := range []*peer{a, b} {
					_ = p.Host().Replica(id).Transfer(t.Context(), c.id) // until it works
				}
				return c.groups.Leads(id)
			})
		}
		for _, p := range []*peer{d, e} {
			m.stop(p)
			defer m.start(p)
		}
		time.Sleep(5 * time.Second)
		mustDelete(t, c.Node, moved)
		time.Sleep(100 * time.Millisecond)
		began := time.Now()
		flush(other, 0)
		if took := time.Since(began); took > 3*time.Second {
			t.Errorf("the flush of another group took %v", took)
		}
		if len(c.store.get(made).Garbage()) == 0 {
			t.Error("the child has nothing to return")
		}
	})
}

func TestANodeLearnsTheDamageOfAChildThatHasMoved(t *testing.T) {
	onMoving(t, nil, func(t *testing.T, m *moving) {
		a, d := m.peers[0], m.peers[3]
		made := m.split(0, false)
		m.await("the split", func() bool { return a.host.slots.HasSplit(0, made) })
		m.mu.Lock()
		m.lists = append(m.lists, slices.Clone(m.lists[0]))
		m.mu.Unlock()
		m.move(made, a.id, d.id)
		store := a.host.store
		note := cold.DamageNote{Key: coldobject.Of(made, 1).Key()}
		if err := store.Commit(t.Context(), made, note.Add()); err != nil {
			t.Fatal(err)
		}
		if got := store.get(0).Children(); a.groups.Get(made) != nil || !slices.Equal(got, []uint32{made}) {
			t.Fatalf("the node has a replica of the child, or the wrong children: %v", got)
		}
		damage, children, err := store.askChild(t.Context(), 0, made)
		if err != nil || len(children) != 0 || len(damage) != 1 || damage[0].Key != note.Key || damage[0].Group != made {
			t.Errorf("damage %+v, children %v, %v", damage, children, err)
		}
	})
}
