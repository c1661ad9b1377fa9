package raftnode_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/replication/election"
	"ursula/core/replication/raftgroup"
	"ursula/core/replication/raftgroup/enginetest"
)

// watch runs the failover elections of a node until ctx ends.
func watch(c *enginetest.Cluster, ctx context.Context, id string) {
	timers := raftgroup.TimersFor(1)
	go election.New(election.Options{
		Self: id, Timeout: timers.Heartbeat, Contact: timers.Contact(),
		Replicas: func() []election.Replica { return []election.Replica{c.Node(id)} },
		Hears: func(_ context.Context, peer string, within time.Duration, _ []uint32) ([]bool, error) {
			if e := c.Node(peer); e != nil {
				return []bool{e.Hears(within)}, nil
			}
			return nil, errors.New("away")
		},
	}).Run(ctx)
}

// All processes end, and one node stays away. The others start again, together or one after
// the other, and have a leader soon after they are a majority.
func TestAClusterRestartsWithoutOneNode(t *testing.T) {
	for _, nodes := range [][]string{{"a", "b", "c"}, {"a", "b", "c", "d", "e"}} {
		for _, apart := range []time.Duration{0, 300 * time.Millisecond, 2 * time.Second} {
			for _, away := range nodes {
				synctest.Test(t, func(t *testing.T) {
					c := enginetest.NewCluster(t, nodes...)
					c.Create()
					c.Close()
					ctx, stop := context.WithCancel(t.Context())
					for _, id := range c.Others(away) {
						time.Sleep(apart)
						c.Restart(id)
						watch(c, ctx, id)
					}
					began := time.Now()
					c.Leader()
					if took := time.Since(began); took > 4*raftgroup.TimersFor(1).Heartbeat {
						t.Errorf("%v without %s, started %v apart: %v", nodes, away, apart, took)
					}
					stop()
					synctest.Wait()
					c.Close()
				})
			}
		}
	}
}
