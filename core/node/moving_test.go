package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"ursula/core/node/replica"
	"ursula/core/replication/raftnode"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/store"
	"ursula/core/stream"
	"ursula/integration/lib/testtier"
)

// moving is a cluster of five nodes with each group on three of them, which change.
type moving struct {
	*trio
	running [5]atomic.Pointer[Node] // by peer, for clients

	mu sync.Mutex
	// lists holds the nodes assigned to each group. A group that was just split off has none yet.
	lists [][]string
}

const movingGroups = 4

func withOneGroup(c *trio) { c.groups = 1 }

// onMoving runs a test on a new cluster. Group g begins on nodes g, g+1 and g+2.
func onMoving(t *testing.T, adjust func(*trio), test func(t *testing.T, m *moving)) {
	m := &moving{}
	begin := func(c *trio) {
		m.trio = c
		for _, id := range []string{"d", "e"} {
			c.peers = append(c.peers, &peer{id: id, disk: faultfs.New()})
		}
		if adjust != nil {
			adjust(c)
		}
		for g := range cmp.Or(c.groups, movingGroups) {
			m.lists = append(m.lists, []string{c.peers[g%5].id, c.peers[(g+1)%5].id, c.peers[(g+2)%5].id})
		}
		c.place = func(_ []string, group uint32) []string { return m.list(group) }
	}
	onTrio(t, begin, func(t *testing.T, c *trio) {
		for i, p := range c.peers {
			m.running[i].Store(p.Node)
		}
		test(t, m)
	})
}

func (m *moving) list(group uint32) []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	if int(group) >= len(m.lists) {
		return nil
	}
	return slices.Clone(m.lists[group])
}

// replace has a group move from one node to another, as soon as somebody carries it out.
func (m *moving) replace(group uint32, from, to string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	list := slices.Clone(m.lists[group])
	list[slices.Index(list, from)] = to
	m.lists[group] = list
}

// outside names a node that is not to have the group.
func (m *moving) outside(group uint32) (ids []string) {
	for _, p := range m.peers {
		if !slices.Contains(m.list(group), p.id) {
			ids = append(ids, p.id)
		}
	}
	return ids
}

// carryOut does what the reconcilers of the nodes do for a group, until its replicas are where they
// are to be.
func (m *moving) carryOut(ctx context.Context, group uint32) error {
	var err error
	for ctx.Err() == nil {
		var done bool
		if done, err = m.carryOutOnce(ctx, group); done {
			return nil
		}
		time.Sleep(50 * time.Millisecond)
	}
	return errors.Join(ctx.Err(), err)
}

func (m *moving) carryOutOnce(ctx context.Context, group uint32) (done bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	want, done := m.list(group), true
	for _, p := range m.peers {
		has := p.Node != nil && p.groups.Get(group) != nil
		switch wanted := slices.Contains(want, p.id); {
		case p.Node == nil || has == wanted:
		case wanted:
			done, err = false, errors.Join(err, p.Host().Open(group))
		default:
			done, err = false, errors.Join(err, p.Host().Drop(ctx, group))
		}
	}
	for _, p := range m.peers {
		if p.Node != nil && p.groups.Term(group) != 0 {
			moved, failed := m.lead(ctx, p, group, want)
			return done && moved, errors.Join(err, failed)
		}
	}
	return false, err
}

// leader is the node that leads a group.
func (m *moving) leader(group uint32) *peer {
	m.t.Helper()
	for _, p := range m.peers {
		if p.Node != nil && p.groups.Leads(group) {
			return p
		}
	}
	m.t.Fatalf("nobody leads group %d", group)
	return nil
}

// lead does one step of a group's leader.
func (m *moving) lead(ctx context.Context, leader *peer, group uint32, want []string) (done bool, err error) {
	local := leader.Host().Replica(group)
	v := local.View()
	for _, id := range want {
		switch {
		case slices.Contains(v.Voters, id):
		case slices.Contains(v.Learners, id):
			return false, leader.Host().Promote(ctx, group, id)
		default:
			return false, local.AddLearner(ctx, id)
		}
	}
	for _, id := range slices.Concat(v.Voters, v.Learners) {
		switch {
		case slices.Contains(want, id):
		case id == leader.id:
			return false, local.Transfer(ctx, want[0])
		default:
			return false, local.Remove(ctx, id)
		}
	}
	return len(v.Voters) == len(want), nil
}

func (m *moving) move(group uint32, from, to string) {
	m.t.Helper()
	m.replace(group, from, to)
	m.finish(group)
}

// finish brings the moves of a group to their end.
func (m *moving) finish(group uint32) {
	m.t.Helper()
	ctx, cancel := context.WithTimeout(m.t.Context(), time.Minute)
	defer cancel()
	if err := m.carryOut(ctx, group); err != nil {
		m.t.Fatalf("group %d does not come to %v: %v", group, m.list(group), err)
	}
}

// Each group goes once around the nodes, while each of them serves all streams. A node that has
// dropped a replica keeps nothing of it but a term and a vote, and its cold objects are still
// there.
func TestGroupsMoveAround(t *testing.T) {
	testtier.Slow(t)
	onMoving(t, nil, func(t *testing.T, m *moving) {
		want := make(map[stream.Name]string)
		write := func(name stream.Name, n int) {
			for _, p := range m.peers {
				data := filler(len(want[name]), n)
				mustAppend(t, p.Node, addition(name, octets, data))
				want[name] += string(data)
			}
		}
		for g := range uint32(movingGroups) {
			name := inGroup(m.peers[0].Node, g, "a")
			mustCreate(t, m.peers[g].Node, creation(name, octets))
			write(name, 9000)
		}
		for round := range 5 {
			for g := range uint32(movingGroups) {
				m.move(g, m.list(g)[0], m.outside(g)[0])
				name := inGroup(m.peers[0].Node, g, "a")
				write(name, 1000*round)
				m.wantContent(name, want[name])
			}
		}
		for _, p := range m.peers {
			m.wantFolders(p)
		}
		for name := range want {
			mustDelete(t, m.peers[0].Node, name)
		}
		time.Sleep(2 * replica.LeaseTime) // for readers on other nodes
		m.wantEmpty()
	})
}

// wantFolders checks what is on a node's disk: a folder for each replica, and of other groups two
// numbers.
func (m *moving) wantFolders(p *peer) {
	m.t.Helper()
	var want []string
	for g := range uint32(len(m.lists)) {
		if slices.Contains(m.list(g), p.id) {
			want = append(want, fmt.Sprintf("%05d", g))
			continue
		}
		log := p.journal.logs.Log(g)
		if first, _ := log.FirstIndex(); first != 0 {
			m.t.Errorf("node %s has a log of group %d", p.id, g)
		}
		if live := log.LiveBefore(1 << 62); live > 500 {
			m.t.Errorf("node %s has %d bytes of group %d", p.id, live, g)
		}
		if end, err := raftnode.LogEnd(&raftnode.Options{Stable: log, Logs: log}); err != nil {
			m.t.Errorf("node %s, group %d: %+v, %v", p.id, g, end, err)
		}
	}
	if got, err := p.disk.List("data/groups"); err != nil || !slices.Equal(got, want) {
		m.t.Errorf("node %s has %v, %v, want %v", p.id, got, err, want)
	}
}

// A node comes back after others got its group. It gets ready although nobody tells its old replica
// of a leader.
func TestANodeGetsReadyWhileItDropsReplicas(t *testing.T) {
	onMoving(t, nil, func(t *testing.T, m *moving) {
		const group = 0
		c := m.peers[2]
		m.stop(c)
		m.replace(group, c.id, m.peers[3].id)
		m.finish(group)
		m.start(c)
		ready := make(chan error, 1)
		go func() { ready <- c.Ready(t.Context()) }()
		time.Sleep(time.Second)
		m.finish(group)
		if err := <-ready; err != nil {
			t.Error(err)
		}
	})
}

// A node opens an empty replica before the group's leader counts it. Until then the replica knows
// no voters, and requests at the node go to others.
func TestAnEmptyReplicaHoldsNobodyUp(t *testing.T) {
	onMoving(t, nil, func(t *testing.T, m *moving) {
		name, d := m.writeEverywhere(m.peers[0]), m.peers[3]
		m.replace(0, m.peers[2].id, d.id)
		if err := d.Host().Open(0); err != nil {
			t.Fatal(err)
		}
		if voters, err := d.Host().Replica(0).Voters(), d.Host().Replica(0).Ready(); len(voters) > 0 || err == nil {
			t.Errorf("an empty replica knows the voters %v, and may vote: %v", voters, err)
		}
		mustAppend(t, d.Node, addition(name, octets, filler(1000, 10)))
		m.finish(0)
	})
}

// writeEverywhere makes a stream of group 0 through a node, and waits until all replicas have its
// content.
func (m *moving) writeEverywhere(through *peer) stream.Name {
	m.t.Helper()
	name := inGroup(through.Node, 0, "s")
	mustCreate(m.t, through.Node, creation(name, octets))
	mustAppend(m.t, through.Node, addition(name, octets, filler(0, 1000)))
	m.wantContent(name, string(filler(0, 1000)))
	return name
}

// A node comes back after others got its group, and a stream was deleted there. Its old replica
// does not show the stream.
func TestANodeThatComesBackShowsNoDeletedStreams(t *testing.T) {
	onMoving(t, nil, func(t *testing.T, m *moving) {
		a, c := m.peers[0], m.peers[2]
		name := m.writeEverywhere(a)
		// After a restart, the node shows what its snapshot has.
		if err := c.Host().Replica(0).Compact(t.Context()); err != nil {
			t.Fatal(err)
		}
		m.stop(c)
		m.move(0, c.id, m.peers[3].id)
		mustDelete(t, a.Node, name)
		m.start(c)
		read := make(chan error, 1)
		go func() {
			page, err := c.Read(t.Context(), name, store.ReadRequest{Max: 10})
			page.Release()
			read <- err
		}()
		time.Sleep(time.Second)
		m.finish(0)
		if err := <-read; !errors.Is(err, stream.ErrNotFound) {
			t.Errorf("read of a deleted stream: %v", err)
		}
	})
}

// The same, but the node was only cut off. Its old replica has known a leader since the start, and
// none for long.
func TestANodeThatWasCutOffShowsNoDeletedStreams(t *testing.T) {
	onMoving(t, nil, func(t *testing.T, m *moving) {
		a, c := m.peers[0], m.peers[2]
		name := m.writeEverywhere(a)
		read := func() error {
			page, err := c.Read(t.Context(), name, store.ReadRequest{Max: 10})
			page.Release()
			return err
		}
		m.net.Isolate(c.id)
		away := c.Node
		c.Node = nil // others do without it
		m.move(0, c.id, m.peers[3].id)
		mustDelete(t, a.Node, name)
		c.Node = away
		time.Sleep(time.Minute)
		if err := read(); err != nil {
			t.Errorf("read below the tail while no other node answers: %v", err)
		}
		m.net.Heal()
		time.Sleep(2 * replica.AloneTime)
		after := make(chan error, 1)
		go func() { after <- read() }()
		time.Sleep(time.Second)
		m.finish(0)
		if err := <-after; !errors.Is(err, stream.ErrNotFound) {
			t.Errorf("read of a deleted stream: %v", err)
		}
	})
}
