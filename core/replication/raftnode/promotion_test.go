package raftnode_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"ursula/core/replication/raftgroup"
	"ursula/core/replication/raftgroup/enginetest"
	"ursula/core/replication/raftgroup/rafttest"
)

// interceptedEntries calls a function before it sends a request with entries.
type interceptedEntries struct {
	*rafttest.Transport
	before func(to raft.ServerID, request *raft.AppendEntriesRequest)
}

func (i interceptedEntries) AppendEntries(
	id raft.ServerID, to raft.ServerAddress, request *raft.AppendEntriesRequest, response *raft.AppendEntriesResponse,
) error {
	if len(request.Entries) > 0 {
		i.before(id, request)
	}
	return i.Transport.AppendEntries(id, to, request, response)
}

// One voter is down and an append is in flight. The learner acknowledges its promotion before the
// leader counts it as a voter. No test can hold Raft between these two steps, so the promotion
// joins the append's request while the leader stores it.
func TestAnEarlyAcknowledgementOfAPromotionCounts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := enginetest.NewCluster(t, "a", "b", "c")
		defer c.Close()
		defer c.Net.Isolate("a") // a stalled leader does not close while it hears from a majority
		c.Create()
		c.Stop("a")
		var promoting atomic.Bool
		promotion, v := make(chan *raft.Log), c.Nodes["a"]
		v.Options.Logs = &watchedLog{v.Options.Logs, func(entries []*raft.Log) error {
			if promoting.Load() && entries[0].Type == raft.LogConfiguration {
				promoting.Store(false)
				promotion <- entries[0]
				time.Sleep(10 * time.Millisecond)
			}
			return nil
		}}
		v.Wrap = func(transport *rafttest.Transport) raftgroup.Transport {
			return interceptedEntries{transport, func(to raft.ServerID, request *raft.AppendEntriesRequest) {
				if promoting.Load() && to == "d" {
					request.Entries = append(request.Entries, <-promotion)
				} else if promoting.Load() {
					time.Sleep(50 * time.Millisecond)
				}
			}}
		}
		leader := c.Restart("a")
		c.Take("a")
		c.Start("d")
		if err := leader.AddLearner(t.Context(), "d"); err != nil {
			t.Fatal(err)
		}
		c.Agree("")
		c.Stop("c")

		ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
		defer cancel()
		term, outcome := leader.Term(), make(chan error, 1)
		err := leader.Promote(ctx, "d", func(context.Context) error {
			synctest.Wait()
			promoting.Store(true)
			go func() {
				_, err := leader.Propose(ctx, enginetest.Appended("v1/a", "1"))
				outcome <- err
			}()
			synctest.Wait()
			return nil
		})
		if err != nil {
			t.Fatalf("the promotion: %v", err)
		}
		if err := <-outcome; err != nil || leader.Term() != term {
			t.Fatalf("the append: %v, in term %d after %d", err, leader.Term(), term)
		}
		c.Agree("1")
	})
}
