package raftnode_test

import (
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"ursula/core/replication/group/grouptest"
	"ursula/core/replication/raftgroup/enginetest"
	"ursula/core/replication/raftgroup/rafttest"
	"ursula/core/storage/raftlog"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/stream"
)

// heldObserver holds up the state machine.
type heldObserver struct {
	*grouptest.Recorder
	*enginetest.Holdup
}

func (o heldObserver) Applied(events []stream.Event, grown int64) {
	o.Pass()
	o.Recorder.Applied(events, grown)
}

// heldLog holds up a compaction, which begins by asking for the first index.
type heldLog struct {
	*raftlog.Log
	*enginetest.Holdup
}

func (l heldLog) FirstIndex() (uint64, error) {
	l.Pass()
	return l.Log.FirstIndex()
}

// receiving is a cluster that a leads, and in which b has a disk.
type receiving struct {
	*enginetest.Cluster
	files                *faultfs.FS
	applying, compacting *enginetest.Holdup // points at which node b can be paused
	written              int
}

func onReceiving(t *testing.T, test func(t *testing.T, c *receiving)) {
	synctest.Test(t, func(t *testing.T) {
		c := &receiving{files: faultfs.New(), applying: enginetest.NewHoldup(), compacting: enginetest.NewHoldup(), Cluster: &enginetest.Cluster{
			T: t, Net: rafttest.New(1), InitialVoters: []string{"a", "b", "c"}, Trailing: 1, Nodes: make(map[string]*enginetest.Voter),
		}}
		d := enginetest.OpenDisk(t, c.files)
		defer time.Sleep(time.Minute)
		defer d.Close(t)
		defer c.Close()
		o := d.Options(heldObserver{&grouptest.Recorder{}, c.applying})
		o.Bootstrap, o.Logs = c.InitialVoters, heldLog{d.Logs.Log(0), c.compacting}
		c.Start("a", c.InitialVoters...)
		c.Open(&enginetest.Voter{ID: "b", Options: o})
		c.Start("c", c.InitialVoters...)
		c.Create()
		c.Take("a")
		c.append(5)
		test(t, c)
	})
}

func (c *receiving) append(n int) {
	for range n {
		enginetest.Propose(c.T, c.Node("a"), *enginetest.Appended("v1/a", "x"))
	}
	c.written += n
	c.Settle()
}

// leaveBehind isolates b until it needs the leader's snapshot.
func (c *receiving) leaveBehind() {
	c.Net.Isolate("b")
	c.append(20)
	c.Compact("a")
}

func (c *receiving) wantAll() {
	c.T.Helper()
	c.Agree(strings.Repeat("x", c.written))
}

// beginSnapshot has b take a snapshot, and returns a function that waits for its end.
func (c *receiving) beginSnapshot() (wait func()) {
	var taking sync.WaitGroup
	taking.Go(func() {
		if err := c.Node("b").Compact(c.T.Context()); err != nil {
			c.T.Errorf("Compact: %v", err)
		}
	})
	return taking.Wait
}

// Undocumented: Raft takes and installs snapshots concurrently. It calls an own snapshot its last
// one, and compacts the log, unless closing the sink fails. Entries that wait for the state machine
// must stay, and the end of the log must not go back.
func TestAnOwnSnapshotYieldsToALaterInstalledOne(t *testing.T) {
	for name, restored := range map[string]bool{"before the restore": false, "after the restore": true} {
		t.Run(name, func(t *testing.T) {
			onReceiving(t, func(t *testing.T, c *receiving) {
				writing := enginetest.NewHoldup()
				writing.Armed.Store(true)
				c.files.Observe(func(op faultfs.Op, name string) {
					if op == faultfs.OpCreate && strings.HasPrefix(name, "snapshots") {
						writing.Pass()
					}
				})
				wait := c.beginSnapshot()
				<-writing.Reached
				c.applying.Armed.Store(!restored)
				c.append(3)
				c.leaveBehind()
				c.Net.Heal()
				time.Sleep(time.Minute)
				before := c.Node("b").LogEnd()
				close(writing.Released)
				wait()
				if after := c.Node("b").LogEnd(); after.Index < before.Index {
					t.Errorf("the log ended at %d, and now at %d", before.Index, after.Index)
				}
				close(c.applying.Released)
				c.wantAll()
			})
		})
	}
}

// Undocumented: Raft answers the future of a snapshot after the compaction, which does not need the
// main loop.
func TestAnInstallationWaitsForACompaction(t *testing.T) {
	onReceiving(t, func(t *testing.T, c *receiving) {
		var once sync.Once
		c.files.Observe(func(op faultfs.Op, name string) {
			if op == faultfs.OpSyncDir && name == "snapshots" {
				once.Do(func() { c.compacting.Armed.Store(true) })
			}
		})
		wait := c.beginSnapshot()
		<-c.compacting.Reached
		c.applying.Armed.Store(true)
		c.append(3)
		c.leaveBehind()
		c.Net.Heal()
		time.Sleep(time.Minute)
		close(c.compacting.Released)
		wait()
		close(c.applying.Released)
		c.wantAll()
	})
}

// Undocumented: Raft consults its main loop between freezing the state and storing it. So a
// snapshot of the installed state is not stored before the installation has ended.
func TestAnOwnSnapshotWaitsForTheMainLoop(t *testing.T) {
	onReceiving(t, func(t *testing.T, c *receiving) {
		arriving := enginetest.NewHoldup()
		arriving.Armed.Store(true)
		c.Net.Bulk(func(_, _ string, content io.Reader) io.Reader { return heldReader{content, arriving} })
		c.leaveBehind()
		c.Net.Heal()
		<-arriving.Reached
		before := c.files.Count(faultfs.OpCreate)
		wait := c.beginSnapshot()
		if synctest.Wait(); c.files.Count(faultfs.OpCreate) != before {
			t.Error("a snapshot was begun while the main loop was busy")
		}
		close(arriving.Released)
		wait()
		c.wantAll()
	})
}

type heldReader struct {
	io.Reader
	*enginetest.Holdup
}

func (r heldReader) Read(p []byte) (int, error) {
	r.Pass()
	return r.Reader.Read(p)
}

// The replica compacts its log after Raft has opened the sink for an old snapshot, and before the
// first byte arrives.
func TestASnapshotThatAnOwnOneOvertakesIsNotInstalled(t *testing.T) {
	onReceiving(t, func(t *testing.T, c *receiving) {
		c.Compact("a")
		meta, content := newestOf(c.Cluster, "a")
		c.append(20)
		writing, arriving := enginetest.NewHoldup(), enginetest.NewHoldup()
		writing.Armed.Store(true)
		arriving.Armed.Store(true)
		c.files.Observe(func(faultfs.Op, string) { writing.Pass() })
		c.Net.Bulk(func(_, _ string, content io.Reader) io.Reader { return heldReader{content, arriving} })
		wait := c.beginSnapshot()
		<-writing.Reached
		go func() {
			<-arriving.Reached
			close(writing.Released)
			wait()
			close(arriving.Released)
		}()
		before := c.Node("b").View()
		if response, err := install(c.Cluster, "b", before.Term, "a", meta, content); err != nil || !response.Success {
			t.Errorf("answered %+v, %v", response, err)
		}
		if after := c.Node("b").View(); after.Applied < before.Applied || after.Last < before.Last {
			t.Errorf("was at %+v, went back to %+v", before, after)
		}
		c.wantAll()
	})
}

// Undocumented: Raft opens a received snapshot again to restore it, and keeps its old state and log
// if that or closing the sink fails. A snapshot that counts as held must therefore be restored.
func TestAReceivedSnapshotIsRestoredDespiteAFailure(t *testing.T) {
	for _, op := range []faultfs.Op{faultfs.OpRename, faultfs.OpSyncDir, faultfs.OpRemove, faultfs.OpOpen, faultfs.OpRead} {
		t.Run(string(op), func(t *testing.T) {
			onReceiving(t, func(t *testing.T, c *receiving) {
				c.Compact("b")
				c.leaveBehind()
				var once sync.Once
				c.files.Observe(func(done faultfs.Op, name string) {
					if done == faultfs.OpSync && strings.HasPrefix(name, "snapshots") {
						once.Do(func() { c.files.Inject(faultfs.Rule{Op: op, Match: "snapshots", Nth: 1, Err: syscall.EIO}) })
					}
				})
				c.Net.Heal()
				time.Sleep(time.Minute)
				if c.files.Faults() == 0 {
					t.Error("nothing failed")
				}
				c.wantAll()
				c.append(1)
				c.wantAll()
			})
		})
	}
}

// A replica that could take no snapshot would pin the journal.
func TestASnapshotWithADamagedHeaderIsReplaced(t *testing.T) {
	onReceiving(t, func(t *testing.T, c *receiving) {
		b := c.Node("b")
		for _, take := range []func() error{
			func() error { return b.Compact(t.Context()) }, func() error { return b.Shrink(t.Context()) },
		} {
			c.Compact("b")
			name, _ := enginetest.NewestSnapshot(t, c.files)
			if err := c.files.FlipBit(name, 20, 1); err != nil {
				t.Fatal(err)
			}
			c.append(1)
			if err := take(); err != nil {
				t.Fatal(err)
			}
			if meta, _ := newestOf(c.Cluster, "b"); meta.Index != b.Applied() {
				t.Errorf("the snapshot ends at %d of %d", meta.Index, b.Applied())
			}
		}
	})
}

// Undocumented: after installing a snapshot, Raft calls DeleteRange only if the log has entries.
func TestRaftDeletesNoEmptyLogForASnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := enginetest.NewTrailing(t, 1, "a", "b", "c")
		defer time.Sleep(time.Minute)
		defer c.Close()
		c.Create()
		id, leader := c.Leader()
		log := &deletionCounter{InmemStore: raft.NewInmemStore()}
		v := &enginetest.Voter{ID: "d"}
		v.Options.Logs, v.Options.Stable, v.Options.Snapshots, v.Options.Observer = log, log, raft.NewInmemSnapshotStore(), &grouptest.Recorder{}
		c.Open(v)
		for want := range int32(2) {
			enginetest.Propose(t, leader, *enginetest.Appended("v1/a", "x"))
			c.Compact(id)
			meta, content := newestOf(c, id)
			if response, err := install(c, "d", leader.Term(), id, meta, content); err != nil || !response.Success {
				t.Fatalf("answered %+v, %v", response, err)
			}
			if got := log.calls.Load(); got != want {
				t.Errorf("%d deletions, want %d", got, want)
			}
			if err := log.StoreLog(&raft.Log{Index: meta.Index + 1, Term: meta.Term, Type: raft.LogNoop}); err != nil {
				t.Fatal(err)
			}
			enginetest.Propose(t, leader, *enginetest.Appended("v1/a", "x"))
		}
	})
}

type deletionCounter struct {
	*raft.InmemStore
	calls atomic.Int32
}

func (d *deletionCounter) DeleteRange(from, to uint64) error {
	d.calls.Add(1)
	return d.InmemStore.DeleteRange(from, to)
}
