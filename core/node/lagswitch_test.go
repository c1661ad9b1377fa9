package node

import (
	"bytes"
	"errors"
	"testing"
	"time"

	"ursula/core/replication/forward/forwardtest"
	"ursula/core/replication/raftgroup/rafttest"
	"ursula/core/store"
	"ursula/core/store/storetest"
	"ursula/core/stream"
)

// The tests of this file switch a node between its replica and the route while a client is at work.

// The node gives out the first offset of the new stream, and then has only its outdated replica.
func TestHistoryIsNotServedAtAnOffsetOfASuccessor(t *testing.T) {
	onTrio(t, oneGroupWithCallsApart, func(t *testing.T, c *trio) {
		late := leaveOutdated(t, c, "v1/s")
		info, err := late.Head(t.Context(), "v1/s")
		if err != nil {
			t.Fatal(err)
		}
		for _, p := range c.peers {
			c.calls.Serve(p.id, nil)
		}
		page, err := late.Read(t.Context(), "v1/s", store.ReadRequest{From: info.At(0), Max: 3})
		defer page.Release()
		if err == nil {
			t.Errorf("an offset of incarnation %d gets a page of %d", info.ID, page.Info.ID)
		} else if !errors.Is(err, store.ErrUnavailable) {
			t.Error(err)
		}
	})
}

func TestALongReadSurvivesASwitchAndADeletion(t *testing.T) {
	for name, lagsFirst := range map[string]bool{"to the route": false, "to the replica": true} {
		t.Run(name, func(t *testing.T) {
			onTrio(t, withOneGroup, func(t *testing.T, c *trio) {
				leader, followers := c.leads("v1/s")
				create, g := creation("v1/s", octets), followers[0].groups.Get(0)
				create.Data = filler(1, 10_000)
				mustCreate(t, leader.Node, create)
				if lagsFirst {
					g.MarkBehind()
				}
				page, err := followers[0].Read(t.Context(), "v1/s", store.ReadRequest{Max: 1 << 20})
				if err != nil || page.Last() {
					t.Fatalf("begin to read: %+v, %v", page, err)
				}
				mustDelete(t, leader.Node, "v1/s")
				c.ready() // returns the replica to use
				if !lagsFirst {
					g.MarkBehind()
				}
				if got, err := storetest.ReadPage(t.Context(), page); err != nil || !bytes.Equal(got, filler(1, 10_000)) {
					t.Errorf("read %d bytes, %v", len(got), err)
				}
			})
		})
	}
}

// The leader stores a producer's append, and fails before its answer arrives. The election returns
// the replica to use.
func TestAProducersAppendIsResentAfterASwitch(t *testing.T) {
	calls := rafttest.New(2)
	onTrio(t, func(c *trio) {
		withOneGroup(c)
		c.calls = forwardtest.New(calls)
	}, func(t *testing.T, c *trio) {
		leader, followers := c.leads("v1/s")
		late := followers[0]
		late.groups.Get(0).MarkBehind()
		mustCreate(t, late.Node, creation("v1/s", octets))
		calls.Cut(func(from, _ string) bool { return from == leader.id })
		done := make(chan error)
		go func() {
			add := addition("v1/s", octets, []byte("once"))
			add.Producer = stream.Producer{ID: "p"}
			_, err := late.Append(t.Context(), add)
			done <- err
		}()
		time.Sleep(100 * time.Millisecond)
		c.stop(leader)
		if err := <-done; err != nil {
			t.Error(err)
		}
		calls.Heal()
		c.start(leader)
		c.ready()
		c.wantContent("v1/s", "once")
	})
}
