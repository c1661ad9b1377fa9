package node

import (
	"context"
	"testing"
	"time"
)

// A node drops its replica, which forgets everything, and opens another one. A member that was cut
// off before all that still counts it as a voter, and lacks what the group has committed since: the
// two of them elect nobody.
func TestAForgetfulReplicaElectsNobody(t *testing.T) {
	onMoving(t, nil, func(t *testing.T, m *moving) {
		const group = 0 // has replicas on a, b and c
		a, b, c, d := m.peers[0], m.peers[1], m.peers[2], m.peers[3]
		name := inGroup(a.Node, group, "s")
		mustCreate(t, a.Node, creation(name, octets))
		if leader := m.leader(group); leader != a {
			if err := leader.Host().Replica(group).Transfer(t.Context(), a.id); err != nil {
				t.Fatal(err)
			}
		}
		m.ready()
		m.net.Isolate(c.id)
		m.move(group, b.id, d.id)
		mustAppend(t, a.Node, addition(name, octets, []byte("committed")))
		if err := b.Host().Open(group); err != nil {
			t.Fatal(err)
		}
		m.net.Isolate(b.id, c.id)
		time.Sleep(time.Minute)
		if c.groups.Leads(group) || b.groups.Leads(group) {
			t.Error("a majority of former members has elected a leader")
		}
		m.net.Heal()
		m.finish(group)
		m.ready()
		m.wantContent(name, "committed")
	})
}

// A learner gets no vote while its node drops the replica.
func TestOneThatLeavesDoesNotAgreeToVote(t *testing.T) {
	onMoving(t, nil, func(t *testing.T, m *moving) {
		const group = 0
		d := m.peers[3]
		if err := d.Host().Open(group); err != nil {
			t.Fatal(err)
		}
		leader := m.leader(group)
		if err := leader.Host().Replica(group).AddLearner(t.Context(), d.id); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second) // until it has caught up, it refuses for that reason
		d.groups.Get(group).Leaving.Store(true)
		if err := leader.Host().Promote(t.Context(), group, d.id); err == nil {
			t.Error("a node that leaves got a vote")
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := d.Host().Drop(ctx, group); err == nil {
			t.Error("a learner may drop its replica")
		}
		if err := leader.Host().Promote(t.Context(), group, d.id); err != nil {
			t.Errorf("a node that stays after all: %v", err)
		}
		if err := d.Host().Drop(t.Context(), group); err == nil {
			t.Error("a voter may drop its replica")
		}
	})
}
