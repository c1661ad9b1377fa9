package raftnode_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"ursula/core/replication/group"
	"ursula/core/replication/group/grouptest"
	"ursula/core/replication/raftgroup"
	"ursula/core/replication/raftgroup/enginetest"
	"ursula/core/stream"
)

// fickleStore fails to store logs when told to.
type fickleStore struct {
	*raft.InmemStore
	mu   sync.Mutex
	fail bool
}

func (s *fickleStore) set(fail bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.fail = fail
}

func (s *fickleStore) StoreLogs(logs []*raft.Log) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.fail {
		return errDisk
	}
	return s.InmemStore.StoreLogs(logs)
}

// An only voter whose log fails steps down with an unknown outcome, and leads
// again, in another term, when its log works.
func TestLeadershipIsLostAndRegained(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := &fickleStore{InmemStore: raft.NewInmemStore()}
		w := &enginetest.Watcher{}
		e := enginetest.Open(t, raftgroup.Options{
			Logs: store, Stable: store, Snapshots: raft.NewInmemSnapshotStore(), Observer: w,
		})
		enginetest.Propose(t, e, stream.Command{Op: stream.OpCreate, Name: "v1/a", Expiry: stream.Forever()})
		before := e.Term()
		store.set(true)
		_, err := e.Propose(t.Context(), enginetest.Appended("v1/a", "x"))
		if !errors.Is(err, group.ErrUnknownOutcome) || !strings.Contains(err.Error(), errDisk.Error()) {
			t.Errorf("Propose with a broken log: %v", err)
		}
		synctest.Wait()
		if e.Leads() || e.Term() != 0 {
			t.Errorf("Leads() = %v, Term() = %d", e.Leads(), e.Term())
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := e.Confirm(ctx); !errors.Is(err, group.ErrNoLeader) || !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Confirm without a leader: %v", err)
		}
		store.set(false)
		enginetest.Propose(t, e, *enginetest.Appended("v1/a", "y"))
		if e.Term() <= before {
			t.Errorf("term %d after term %d", e.Term(), before)
		}
		if got := grouptest.Content(t, e, "v1/a"); got != "y" && got != "xy" {
			t.Errorf("content is %q", got)
		}
		enginetest.CloseEngine(t, e)
		if got := w.Leaderships(); !strings.HasPrefix(got, "leads=true after 0 events, leads=false after 1 events, leads=true") {
			t.Errorf("leadership: %s", got)
		}
	})
}

// A leader serves when everything in its log is applied, not before.
func TestABarrierComesBeforeServing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := raft.NewInmemStore()
		snapshots := raft.NewInmemSnapshotStore()
		const rounds, each = 3, 200
		for round := range rounds {
			w := &enginetest.Watcher{}
			e := enginetest.Open(t, raftgroup.Options{Logs: store, Stable: store, Snapshots: snapshots, Observer: w})
			want := fmt.Sprintf("leads=true after %d events", round*each)
			if got := w.Leaderships(); got != want {
				t.Errorf("round %d: %s, want %s", round, got, want)
			}
			for i := range each {
				name := stream.Name(fmt.Sprintf("v1/%d/%d", round, i))
				enginetest.Propose(t, e, stream.Command{Op: stream.OpCreate, Name: name, Expiry: stream.Forever()})
			}
			enginetest.CloseEngine(t, e)
		}
	})
}

// A reader holds the replica's lock, while a node whose log fails wins and loses many elections.
// The node leads again afterwards.
func TestManyUnhandledChangesOfLeadershipDoNotStopAGroup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := &fickleStore{InmemStore: raft.NewInmemStore()}
		e := enginetest.Open(t, raftgroup.Options{Logs: store, Stable: store, Snapshots: raft.NewInmemSnapshotStore(), Observer: &enginetest.Watcher{}})
		synctest.Wait()
		go e.Replica().View(func(*stream.Machine) { time.Sleep(2 * time.Minute) })
		synctest.Wait()
		store.set(true)
		if _, err := e.Propose(t.Context(), enginetest.Appended("v1/a", "x")); !errors.Is(err, group.ErrUnknownOutcome) {
			t.Fatalf("Propose with a broken log: %v", err)
		}
		time.Sleep(3 * time.Minute)
		store.set(false)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := e.Confirm(ctx); err != nil {
			t.Fatalf("Confirm: %v", err)
		}
		enginetest.Propose(t, e, stream.Command{Op: stream.OpCreate, Name: "v1/a", Expiry: stream.Forever()})
		enginetest.CloseEngine(t, e)
	})
}

// A caller that has just seen the node lead sets no deadline.
func TestAFormerLeaderStopsWaitingForAnElection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := enginetest.NewCluster(t, "a", "b", "c")
		defer c.Close()
		c.Create()
		id, former := c.Leader()
		c.Net.Isolate(id)
		defer c.Net.Heal()
		time.Sleep(5 * time.Second)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, write := former.Propose(ctx, enginetest.Appended("v1/a", "x"))
		read := former.Confirm(ctx)
		if !errors.Is(write, group.ErrNoLeader) || !errors.Is(read, group.ErrNoLeader) || ctx.Err() != nil {
			t.Errorf("write: %v, read: %v, context: %v", write, read, ctx.Err())
		}
	})
}
