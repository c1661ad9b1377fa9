package raftgroup_test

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
		c := newCluster(t, "a", "b", "c")
		c.create()
		c.stop("a")
		log := &hangingLog{LogStore: c.nodes["a"].options.Logs, healed: make(chan struct{})}
		c.nodes["a"].options.Logs = log
		a := c.restart("a")
		c.take("a")
		c.agree("")

		log.hung.Store(true)
		inFlight, queued := make(chan error, 1), make(chan error, 1)
		for _, outcome := range []chan error{inFlight, queued} {
			go func() {
				_, err := a.Propose(t.Context(), appended("v1/a", "?"))
				outcome <- err
			}()
			synctest.Wait()
		}
		time.Sleep(5 * time.Second)
		if leader, _ := c.node("b").Leader(); leader != "a" {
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
		_, next := c.leader("b", "c")
		propose(t, next, *appended("v1/a", "1"))
		wantNoLeader(t, a, time.Second)

		close(log.healed)
		time.Sleep(time.Minute)
		c.agree("1")
		c.take("a")
		propose(t, a, *appended("v1/a", "2"))
		c.agree("12")
		c.close()
	})
}

// All followers have the whole log, so Raft would choose the dead one for a transfer.
func TestALeaderThatDropsEntriesIsReplacedWhileAVoterIsDead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, "a", "b", "c")
		defer c.close()
		c.create()
		c.take("a")
		c.settle()
		c.stop("b")
		a := c.node("a")
		a.FailRepair()
		for i := 0; i < 60 && !c.node("c").Leads(); i++ {
			if !a.Heal() {
				t.Fatal("the replica needs no repair")
			}
			time.Sleep(time.Second)
		}
		c.leader("c")

		a.Campaign()
		c.settle()
		c.leader("c")
	})
}

// spoiledSnapshots is a store whose snapshots cannot be opened, or cannot be read, once the respective flag is set.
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

// leadWithoutC has node a lead with a stream index, and take a snapshot that the stopped node c needs.
func (c *cluster) leadWithoutC() *spoiledSnapshots {
	c.t.Helper()
	c.take("b")
	c.stop("a")
	options := &c.nodes["a"].options
	snapshots := &spoiledSnapshots{SnapshotStore: options.Snapshots}
	tables := index.New(index.Options{FS: faultfs.New(), Dir: "index"})
	c.t.Cleanup(tables.Close)
	options.Snapshots, options.Cache = snapshots, group.NewCache(&stream.Index{Tables: tables, Batch: 10}, 10)
	a := c.restart("a")
	c.create()
	c.agree("")
	c.stop("c")
	c.take("a")
	propose(c.t, a, stream.Command{Op: stream.OpUpgrade, FeatureVersion: uint64(feature.Index)})
	for _, name := range []stream.Name{"v1/b", "v1/c", "v1/d"} {
		propose(c.t, a, stream.Command{Op: stream.OpCreate, Name: name, Expiry: stream.Forever()})
	}
	if err := a.Replica().Spill(stream.SpillOptions{Published: math.MaxUint64}); err != nil {
		c.t.Fatal(err)
	}
	c.compact("a")
	c.settle()
	return snapshots
}

// Node a restarts with damage, and is elected for its longer log. With d dead, it can commit nothing without c.
func TestALeaderThatCannotSendItsSnapshotToAMajorityResigns(t *testing.T) {
	for _, damaged := range []string{"table", "header", "content"} {
		t.Run(damaged, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newTrailing(t, 1, "a", "b", "c", "d")
				defer time.Sleep(time.Minute)
				defer c.close()
				snapshots := c.leadWithoutC()
				c.stop("b")
				c.stop("d")
				if _, err := c.node("a").Propose(t.Context(), appended("v1/a", "x")); !errors.Is(err, group.ErrUnknownOutcome) {
					t.Fatalf("a proposal without a majority: %v", err)
				}
				c.stop("a")
				c.restart("a").Replica().View(func(m *stream.Machine) {
					if damaged == "table" {
						m.EachTable(func(table stream.Table, _ int) { _ = table.Fail(errors.New("damage")) })
					}
				})
				snapshots.header.Store(damaged == "header")
				snapshots.content.Store(damaged == "content")
				c.restart("b")
				c.restart("c")
				// Node a wins about every other election.
				for i := 0; i < 600 && !c.node("b").Leads(); i++ {
					time.Sleep(time.Second)
				}
				_, next := c.leader("b")
				propose(t, next, *appended("v1/a", "y"))
				if got := grouptest.Content(t, next, "v1/a"); got != "xy" {
					t.Errorf("the stream has %q", got)
				}
			})
		})
	}
}

func TestALeaderThatCannotSendItsSnapshotToAMinorityStays(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTrailing(t, 1, "a", "b", "c")
		defer time.Sleep(time.Minute)
		defer c.close()
		c.leadWithoutC().content.Store(true)
		a := c.node("a")
		term := a.Term()
		c.restart("c")
		c.net.Delay(200 * time.Millisecond) // so that an entry is always in flight
		for range 100 {
			propose(t, a, *appended("v1/a", "x"))
		}
		if a.Term() != term {
			t.Errorf("led in term %d, and now in %d", term, a.Term())
		}
	})
}

// slowObserver is held up before it notes a change of leadership.
type slowObserver struct {
	grouptest.Recorder
	*holdup
	leads atomic.Bool
}

func (o *slowObserver) Led(leads bool) {
	o.pass()
	o.leads.Store(leads)
}

// The repair fails while the observer is still being told of the leadership.
func TestALeaderThatDropsEntriesAnnouncesItInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, "a", "b", "c")
		defer c.close()
		c.take("b")
		c.stop("a")
		observer := &slowObserver{holdup: newHoldup()}
		c.nodes["a"].options.Observer = observer
		a := c.restart("a")
		c.settle()
		observer.armed.Store(true)
		c.take("a")
		<-observer.reached
		if a.FailRepair(); a.Leads() {
			t.Error("the replica still serves")
		}
		close(observer.released)
		c.leader("b", "c")
		if observer.leads.Load() {
			t.Error("the observer takes the replica for the leader")
		}
	})
}
