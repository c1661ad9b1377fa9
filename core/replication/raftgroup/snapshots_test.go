package raftgroup_test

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
	"ursula/core/replication/raftgroup/rafttest"
	"ursula/core/storage/raftlog"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/stream"
)

// holdup blocks the first goroutine that passes after it is armed, until it is released.
type holdup struct {
	armed             atomic.Bool
	reached, released chan struct{}
}

func newHoldup() *holdup { return &holdup{reached: make(chan struct{}), released: make(chan struct{})} }

func (h *holdup) pass() {
	if h.armed.CompareAndSwap(true, false) {
		close(h.reached)
		<-h.released
	}
}

// heldObserver holds up the state machine.
type heldObserver struct {
	*grouptest.Recorder
	*holdup
}

func (o heldObserver) Applied(events []stream.Event, grown int64) {
	o.pass()
	o.Recorder.Applied(events, grown)
}

// heldLog holds up a compaction, which begins by asking for the first index.
type heldLog struct {
	*raftlog.Log
	*holdup
}

func (l heldLog) FirstIndex() (uint64, error) {
	l.pass()
	return l.Log.FirstIndex()
}

// receiving is a cluster that a leads, and in which b has a disk.
type receiving struct {
	*cluster
	files                *faultfs.FS
	applying, compacting *holdup // points at which node b can be paused
	written              int
}

func onReceiving(t *testing.T, test func(t *testing.T, c *receiving)) {
	synctest.Test(t, func(t *testing.T) {
		c := &receiving{files: faultfs.New(), applying: newHoldup(), compacting: newHoldup(), cluster: &cluster{
			t: t, net: rafttest.New(1), initialVoters: []string{"a", "b", "c"}, trailing: 1, nodes: make(map[string]*voter),
		}}
		d := openDisk(t, c.files)
		defer time.Sleep(time.Minute)
		defer d.close(t)
		defer c.close()
		o := d.options(heldObserver{&grouptest.Recorder{}, c.applying})
		o.Bootstrap, o.Logs = c.initialVoters, heldLog{d.logs.Log(0), c.compacting}
		c.start("a", c.initialVoters...)
		c.open(&voter{id: "b", options: o})
		c.start("c", c.initialVoters...)
		c.create()
		c.take("a")
		c.append(5)
		test(t, c)
	})
}

func (c *receiving) append(n int) {
	for range n {
		propose(c.t, c.node("a"), *appended("v1/a", "x"))
	}
	c.written += n
	c.settle()
}

// leaveBehind isolates b until it needs the leader's snapshot.
func (c *receiving) leaveBehind() {
	c.net.Isolate("b")
	c.append(20)
	c.compact("a")
}

func (c *receiving) wantAll() {
	c.t.Helper()
	c.agree(strings.Repeat("x", c.written))
}

// beginSnapshot has b take a snapshot, and returns a function that waits for its end.
func (c *receiving) beginSnapshot() (wait func()) {
	var taking sync.WaitGroup
	taking.Go(func() {
		if err := c.node("b").Compact(c.t.Context()); err != nil {
			c.t.Errorf("Compact: %v", err)
		}
	})
	return taking.Wait
}

// Undocumented: Raft takes and installs snapshots concurrently. It calls an own snapshot its last one, and compacts the log,
// unless closing the sink fails. Entries that wait for the state machine must stay, and the end of the log must not go back.
func TestAnOwnSnapshotYieldsToALaterInstalledOne(t *testing.T) {
	for name, restored := range map[string]bool{"before the restore": false, "after the restore": true} {
		t.Run(name, func(t *testing.T) {
			onReceiving(t, func(t *testing.T, c *receiving) {
				writing := newHoldup()
				writing.armed.Store(true)
				c.files.Observe(func(op faultfs.Op, name string) {
					if op == faultfs.OpCreate && strings.HasPrefix(name, "snapshots") {
						writing.pass()
					}
				})
				wait := c.beginSnapshot()
				<-writing.reached
				c.applying.armed.Store(!restored)
				c.append(3)
				c.leaveBehind()
				c.net.Heal()
				time.Sleep(time.Minute)
				before := c.node("b").LogEnd()
				close(writing.released)
				wait()
				if after := c.node("b").LogEnd(); after.Index < before.Index {
					t.Errorf("the log ended at %d, and now at %d", before.Index, after.Index)
				}
				close(c.applying.released)
				c.wantAll()
			})
		})
	}
}

// Undocumented: Raft answers the future of a snapshot after the compaction, which does not need the main loop.
func TestAnInstallationWaitsForACompaction(t *testing.T) {
	onReceiving(t, func(t *testing.T, c *receiving) {
		var once sync.Once
		c.files.Observe(func(op faultfs.Op, name string) {
			if op == faultfs.OpSyncDir && name == "snapshots" {
				once.Do(func() { c.compacting.armed.Store(true) })
			}
		})
		wait := c.beginSnapshot()
		<-c.compacting.reached
		c.applying.armed.Store(true)
		c.append(3)
		c.leaveBehind()
		c.net.Heal()
		time.Sleep(time.Minute)
		close(c.compacting.released)
		wait()
		close(c.applying.released)
		c.wantAll()
	})
}

// Undocumented: Raft consults its main loop between freezing the state and storing it. So a snapshot of the installed
// state is not stored before the installation has ended.
func TestAnOwnSnapshotWaitsForTheMainLoop(t *testing.T) {
	onReceiving(t, func(t *testing.T, c *receiving) {
		arriving := newHoldup()
		arriving.armed.Store(true)
		c.net.Bulk(func(_, _ string, content io.Reader) io.Reader { return heldReader{content, arriving} })
		c.leaveBehind()
		c.net.Heal()
		<-arriving.reached
		before := c.files.Count(faultfs.OpCreate)
		wait := c.beginSnapshot()
		if synctest.Wait(); c.files.Count(faultfs.OpCreate) != before {
			t.Error("a snapshot was begun while the main loop was busy")
		}
		close(arriving.released)
		wait()
		c.wantAll()
	})
}

type heldReader struct {
	io.Reader
	*holdup
}

func (r heldReader) Read(p []byte) (int, error) {
	r.pass()
	return r.Reader.Read(p)
}

// The replica compacts its log after Raft has opened the sink for an old snapshot, and before the first byte arrives.
func TestASnapshotThatAnOwnOneOvertakesIsNotInstalled(t *testing.T) {
	onReceiving(t, func(t *testing.T, c *receiving) {
		c.compact("a")
		meta, content := c.newest("a")
		c.append(20)
		writing, arriving := newHoldup(), newHoldup()
		writing.armed.Store(true)
		arriving.armed.Store(true)
		c.files.Observe(func(faultfs.Op, string) { writing.pass() })
		c.net.Bulk(func(_, _ string, content io.Reader) io.Reader { return heldReader{content, arriving} })
		wait := c.beginSnapshot()
		<-writing.reached
		go func() {
			<-arriving.reached
			close(writing.released)
			wait()
			close(arriving.released)
		}()
		before := c.node("b").View()
		if response, err := c.install("b", before.Term, "a", meta, content); err != nil || !response.Success {
			t.Errorf("answered %+v, %v", response, err)
		}
		if after := c.node("b").View(); after.Applied < before.Applied || after.Last < before.Last {
			t.Errorf("was at %+v, went back to %+v", before, after)
		}
		c.wantAll()
	})
}

// Undocumented: Raft opens a received snapshot again to restore it, and keeps its old state and log if that or closing the
// sink fails. A snapshot that counts as held must therefore be restored.
func TestAReceivedSnapshotIsRestoredDespiteAFailure(t *testing.T) {
	for _, op := range []faultfs.Op{faultfs.OpRename, faultfs.OpSyncDir, faultfs.OpRemove, faultfs.OpOpen, faultfs.OpRead} {
		t.Run(string(op), func(t *testing.T) {
			onReceiving(t, func(t *testing.T, c *receiving) {
				c.compact("b")
				c.leaveBehind()
				var once sync.Once
				c.files.Observe(func(done faultfs.Op, name string) {
					if done == faultfs.OpSync && strings.HasPrefix(name, "snapshots") {
						once.Do(func() { c.files.Inject(faultfs.Rule{Op: op, Match: "snapshots", Nth: 1, Err: syscall.EIO}) })
					}
				})
				c.net.Heal()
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
		b := c.node("b")
		for _, take := range []func() error{
			func() error { return b.Compact(t.Context()) }, func() error { return b.Shrink(t.Context()) },
		} {
			c.compact("b")
			name, _ := newestSnapshot(t, c.files)
			if err := c.files.FlipBit(name, 20, 1); err != nil {
				t.Fatal(err)
			}
			c.append(1)
			if err := take(); err != nil {
				t.Fatal(err)
			}
			if meta, _ := c.newest("b"); meta.Index != b.Applied() {
				t.Errorf("the snapshot ends at %d of %d", meta.Index, b.Applied())
			}
		}
	})
}

// Undocumented: after installing a snapshot, Raft calls DeleteRange only if the log has entries.
func TestRaftDeletesNoEmptyLogForASnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTrailing(t, 1, "a", "b", "c")
		defer time.Sleep(time.Minute)
		defer c.close()
		c.create()
		id, leader := c.leader()
		log := &deletionCounter{InmemStore: raft.NewInmemStore()}
		v := &voter{id: "d"}
		v.options.Logs, v.options.Stable, v.options.Snapshots, v.options.Observer = log, log, raft.NewInmemSnapshotStore(), &grouptest.Recorder{}
		c.open(v)
		for want := range int32(2) {
			propose(t, leader, *appended("v1/a", "x"))
			c.compact(id)
			meta, content := c.newest(id)
			if response, err := c.install("d", leader.Term(), id, meta, content); err != nil || !response.Success {
				t.Fatalf("answered %+v, %v", response, err)
			}
			if got := log.calls.Load(); got != want {
				t.Errorf("%d deletions, want %d", got, want)
			}
			if err := log.StoreLog(&raft.Log{Index: meta.Index + 1, Term: meta.Term, Type: raft.LogNoop}); err != nil {
				t.Fatal(err)
			}
			propose(t, leader, *appended("v1/a", "x"))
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
