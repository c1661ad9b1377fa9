package raftnode_test

import (
	"errors"
	"io"
	"math"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"ursula/core/base/feature"
	"ursula/core/replication/group"
	"ursula/core/replication/group/grouptest"
	"ursula/core/replication/raftgroup/enginetest"
	"ursula/core/storage/index"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/stream"
)

// hangingLog stores no entries from when hung is set until healed is closed.
type hangingLog struct {
	raft.LogStore
	hung   atomic.Bool
	healed chan struct{}
}

func (l *hangingLog) StoreLogs(entries []*raft.Log) error {
	if l.hung.Load() {
		<-l.healed
	}
	return l.LogStore.StoreLogs(entries)
}

func TestASuspendedLeaderIsReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := enginetest.NewCluster(t, "a", "b", "c")
		c.Create()
		c.Stop("a")
		log := &hangingLog{LogStore: c.Nodes["a"].Options.Logs, healed: make(chan struct{})}
		c.Nodes["a"].Options.Logs = log
		a := c.Restart("a")
		c.Take("a")
		c.Agree("")

		log.hung.Store(true)
		inFlight, queued := make(chan error, 1), make(chan error, 1)
		for _, outcome := range []chan error{inFlight, queued} {
			go func() {
				_, err := a.Propose(t.Context(), enginetest.Appended("v1/a", "?"))
				outcome <- err
			}()
			synctest.Wait()
		}
		time.Sleep(5 * time.Second)
		if leader, _ := c.Node("b").Leader(); leader != "a" {
			t.Fatalf("the hung leader has stopped its heartbeats by itself: b follows %q", leader)
		}

		a.Suspend()
		if err := <-inFlight; !errors.Is(err, group.ErrUnknownOutcome) || errors.Is(err, group.ErrNoLeader) {
			t.Errorf("the entry in flight: %v", err)
		}
		if err := <-queued; !errors.Is(err, group.ErrNoLeader) {
			t.Errorf("the queued command: %v", err)
		}
		a.Resume() // the resignation outlasts the suspension
		if leader, _ := a.Leader(); leader != "" || a.Leads() {
			t.Errorf("after resigning it names the leader %q; leads: %v", leader, a.Leads())
		}
		_, next := c.Leader("b", "c")
		enginetest.Propose(t, next, *enginetest.Appended("v1/a", "1"))
		wantNoLeader(t, a, time.Second)

		close(log.healed)
		time.Sleep(time.Minute)
		c.Agree("1")
		c.Take("a")
		enginetest.Propose(t, a, *enginetest.Appended("v1/a", "2"))
		c.Agree("12")
		c.Close()
	})
}

// spoiledSnapshots is a store whose snapshots cannot be opened, or cannot be read, once the
// respective flag is set.
type spoiledSnapshots struct {
	raft.SnapshotStore
	header, content atomic.Bool
}

func (s *spoiledSnapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	if s.header.Load() {
		return nil, nil, errors.New("damaged header")
	}
	meta, content, err := s.SnapshotStore.Open(id)
	if s.content.Load() {
		content = io.NopCloser(iotest.ErrReader(errors.New("damaged content")))
	}
	return meta, content, err
}

// leadWithoutC has node a lead with a stream index, and take a snapshot that the stopped node c
// needs.
func leadWithoutC(c *enginetest.Cluster) *spoiledSnapshots {
	c.T.Helper()
	c.Take("b")
	c.Stop("a")
	options := &c.Nodes["a"].Options
	snapshots := &spoiledSnapshots{SnapshotStore: options.Snapshots}
	tables := index.New(index.Options{FS: faultfs.New(), Dir: "index"})
	c.T.Cleanup(tables.Close)
	options.Snapshots, options.Cache = snapshots, group.NewCache(&stream.Index{Tables: tables, Batch: 10}, 10)
	a := c.Restart("a")
	c.Create()
	c.Agree("")
	c.Stop("c")
	c.Take("a")
	enginetest.Propose(c.T, a, stream.Command{Op: stream.OpUpgrade, FeatureVersion: uint64(feature.Index)})
	for _, name := range []stream.Name{"v1/b", "v1/c", "v1/d"} {
		enginetest.Propose(c.T, a, stream.Command{Op: stream.OpCreate, Name: name, Expiry: stream.Forever()})
	}
	if err := a.Replica().Spill(stream.SpillOptions{Published: math.MaxUint64}); err != nil {
		c.T.Fatal(err)
	}
	c.Compact("a")
	c.Settle()
	return snapshots
}

// Node a restarts with damage, and is elected for its longer log. With d dead, it can commit
// nothing without c.
func TestALeaderThatCannotSendItsSnapshotToAMajorityResigns(t *testing.T) {
	for _, damaged := range []string{"table", "header", "content"} {
		t.Run(damaged, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := enginetest.NewTrailing(t, 1, "a", "b", "c", "d")
				defer time.Sleep(time.Minute)
				defer c.Close()
				snapshots := leadWithoutC(c)
				c.Stop("b")
				c.Stop("d")
				if _, err := c.Node("a").Propose(t.Context(), enginetest.Appended("v1/a", "x")); !errors.Is(err, group.ErrUnknownOutcome) {
					t.Fatalf("a proposal without a majority: %v", err)
				}
				c.Stop("a")
				c.Restart("a").Replica().View(func(m *stream.Machine) {
					if damaged == "table" {
						m.EachTable(func(table stream.Table, _ int) { _ = table.Fail(errors.New("damage")) })
					}
				})
				snapshots.header.Store(damaged == "header")
				snapshots.content.Store(damaged == "content")
				c.Restart("b")
				c.Restart("c")
				// Node a wins about every other election.
				for i := 0; i < 600 && !c.Node("b").Leads(); i++ {
					time.Sleep(time.Second)
				}
				_, next := c.Leader("b")
				enginetest.Propose(t, next, *enginetest.Appended("v1/a", "y"))
				if got := grouptest.Content(t, next, "v1/a"); got != "xy" {
					t.Errorf("the stream has %q", got)
				}
			})
		})
	}
}

func TestALeaderThatCannotSendItsSnapshotToAMinorityStays(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := enginetest.NewTrailing(t, 1, "a", "b", "c")
		defer time.Sleep(time.Minute)
		defer c.Close()
		leadWithoutC(c).content.Store(true)
		a := c.Node("a")
		term := a.Term()
		c.Restart("c")
		c.Net.Delay(200 * time.Millisecond) // so that an entry is always in flight
		for range 100 {
			enginetest.Propose(t, a, *enginetest.Appended("v1/a", "x"))
		}
		if a.Term() != term {
			t.Errorf("led in term %d, and now in %d", term, a.Term())
		}
	})
}
