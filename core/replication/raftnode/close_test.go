package raftnode_test

import (
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"ursula/core/replication/group"
	"ursula/core/replication/raftgroup"
	"ursula/core/replication/raftgroup/enginetest"
	"ursula/core/replication/raftgroup/rafttest"
)

// mutable is a transport whose leader hears of nobody after Quit.
type mutable struct {
	*rafttest.Transport
	over *atomic.Bool
}

var errQuit = errors.New("quit")

func (mutable) Reaches(string) bool { return true }

func (m mutable) Quit() { m.over.Store(true) }

func (m mutable) AppendEntries(
	id raft.ServerID, to raft.ServerAddress, request *raft.AppendEntriesRequest, response *raft.AppendEntriesResponse,
) error {
	if m.over.Load() {
		return errQuit
	}
	return m.Transport.AppendEntries(id, to, request, response)
}

// The end of a leader does not wait for followers that answer it and have no room for what
// it has under way.
func TestCloseDoesNotWaitForFullDisks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := enginetest.NewCluster(t, "a", "b", "c")
		c.Create()
		id, _ := c.Leader()
		c.Stop(id)
		c.Nodes[id].Wrap = func(to *rafttest.Transport) raftgroup.Transport { return mutable{to, new(atomic.Bool)} }
		c.Restart(id)
		rest := c.Others(id)
		disks := []*tightLog{tighten(c, rest[0]), tighten(c, rest[1])}
		c.Take(id)
		_, leader := c.Leader(id)
		for _, disk := range disks {
			disk.full.Store(true)
		}
		outcome := make(chan error, 1)
		go func() {
			_, err := leader.Propose(t.Context(), enginetest.Appended("v1/a", "x"))
			outcome <- err
		}()
		time.Sleep(time.Minute)
		if !leader.Leads() {
			t.Error("it lost its place without being closed")
		}
		began := time.Now()
		c.Stop(id)
		if took, bound := time.Since(began), 4*raftgroup.TimersFor(1).Lease; took > bound {
			t.Errorf("it closed after %v", took)
		}
		if err := <-outcome; !errors.Is(err, group.ErrUnknownOutcome) {
			t.Errorf("Propose: %v", err)
		}
		for _, disk := range disks {
			disk.full.Store(false)
		}
		c.Close()
	})
}

// The same before it has served: nobody has room for the entry that its leadership begins with.
func TestCloseDoesNotWaitForALeadershipToBegin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := enginetest.NewCluster(t, "a", "b", "c")
		c.Create()
		c.Stop("a")
		c.Nodes["a"].Wrap = func(to *rafttest.Transport) raftgroup.Transport { return mutable{to, new(atomic.Bool)} }
		a := c.Restart("a")
		disks := []*tightLog{tighten(c, "b"), tighten(c, "c")}
		c.Take("b")
		c.Agree("")
		for _, disk := range disks {
			disk.full.Store(true)
		}
		if err := c.Node("b").Transfer(t.Context(), "a"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		if id, _ := a.Leader(); id != "a" || a.Leads() {
			t.Errorf("%q leads, and a serves: %v", id, a.Leads())
		}
		closed := make(chan struct{})
		go func() {
			c.Stop("a")
			close(closed)
		}()
		select {
		case <-closed:
		case <-time.After(4 * raftgroup.TimersFor(1).Lease):
			t.Fatal("it does not close")
		}
		for _, disk := range disks {
			disk.full.Store(false)
		}
		c.Close()
	})
}
