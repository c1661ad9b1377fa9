package node

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// A node without a replica of group 0 changes what the cluster shares there, and hears of what
// others change.
func TestANodeWithoutTheGroupKnowsTheMetadata(t *testing.T) {
	two := func(members []string, _ uint32) []string { return slices.Sorted(slices.Values(members))[:2] }
	onTrio(t, func(c *trio) { c.place = two }, func(t *testing.T, c *trio) {
		set := func(p *peer, value string) {
			t.Helper()
			err := p.ClusterMetadata("key").Update(t.Context(), func(before []byte) ([]byte, error) {
				return append(slices.Clone(before), value...), nil
			})
			if err != nil {
				t.Fatal(err)
			}
		}
		known := make([]uint64, len(c.peers))
		for i, writer := range c.peers {
			set(writer, writer.id)
			for j, p := range c.peers {
				for value := ""; len(value) <= i; {
					next, version, err := p.ClusterMetadata("key").Next(t.Context(), known[j])
					if err != nil {
						t.Fatalf("node %s: %v", p.id, err)
					}
					value, known[j] = string(next), version
				}
			}
		}
	})
}

// A replica that is behind has an earlier version than its node, which heard of the newest one
// elsewhere.
func TestAnEarlierVersionIsNoNews(t *testing.T) {
	onTrio(t, nil, func(t *testing.T, c *trio) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if value, version, err := c.peers[0].ClusterMetadata("key").Next(ctx, 7); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("%q of version %d, %v", value, version, err)
		}
	})
}

// A node comes back after others got group 0. Its old replica hears of no change, and the nodes
// that it asks first may have none any more.
func TestANodeThatComesBackKnowsTheMetadata(t *testing.T) {
	var stale atomic.Bool
	remember := func(c *trio) {
		now := c.place
		c.place = func(members []string, group uint32) []string {
			if stale.Load() {
				return []string{"b", "c"}
			}
			return now(members, group)
		}
	}
	onMoving(t, remember, func(t *testing.T, m *moving) {
		c := m.peers[2]
		m.stop(c)
		m.move(0, "c", "d")
		m.move(0, "b", "e")
		err := m.peers[0].ClusterMetadata("key").Update(t.Context(), func([]byte) ([]byte, error) { return []byte("new"), nil })
		if err != nil {
			t.Fatal(err)
		}
		stale.Store(true)
		m.start(c)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if value, _, err := c.ClusterMetadata("key").Next(ctx, 0); string(value) != "new" {
			t.Errorf("%q, %v", value, err)
		}
	})
}

// A node waits for news at its own replica of group 0, which others have from then on. It hears of
// the next change soon: no group moves anywhere until all nodes know where it is to be.
func TestANodeWhoseReplicaLeavesSoonKnowsTheMetadata(t *testing.T) {
	onMoving(t, withOneGroup, func(t *testing.T, m *moving) {
		c := m.peers[2]
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		heard := make(chan error, 1)
		go func() {
			_, _, err := c.ClusterMetadata("key").Next(ctx, 0)
			heard <- err
		}()
		synctest.Wait() // it waits here
		m.replace(0, "c", "d")
		for !slices.Equal(slices.Sorted(slices.Values(m.leader(0).Host().Replica(0).View().Voters)), []string{"a", "b", "d"}) {
			_, _ = m.carryOutOnce(ctx, 0)
		}
		err := m.peers[0].ClusterMetadata("key").Update(ctx, func([]byte) ([]byte, error) { return []byte("new"), nil })
		if err != nil {
			t.Fatal(err)
		}
		changed := time.Now()
		if err := <-heard; err != nil || time.Since(changed) > 3*time.Second {
			t.Errorf("%v after %v", err, time.Since(changed))
		}
	})
}
