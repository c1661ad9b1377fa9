package raftgroup_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"

	"ursula/core/base/formats"
	"ursula/core/replication/group"
	"ursula/core/replication/group/grouptest"
	"ursula/core/replication/raftgroup"
	"ursula/core/replication/raftgroup/enginetest"
	"ursula/core/storage/raftsnap"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/stream"
)

// Snapshots are taken while appends go on; afterwards the newest snapshot and
// the log behind it give everything that was acknowledged.
func TestCompactWhileProposing(t *testing.T) {
	const writers, each = 4, 150
	fs := faultfs.New()
	d := enginetest.OpenDisk(t, fs)
	e := enginetest.Open(t, d.Options(&grouptest.Recorder{}))
	ctx, stop := context.WithCancel(t.Context())
	var compactor, appenders sync.WaitGroup
	compactor.Go(func() {
		for ctx.Err() == nil {
			if err := e.Compact(ctx); err != nil && ctx.Err() == nil {
				t.Errorf("Compact: %v", err)
			}
		}
	})
	want := ""
	for i := range each {
		want += fmt.Sprintf("%d;", i)
	}
	for w := range writers {
		name := stream.Name(fmt.Sprintf("v1/%d", w))
		enginetest.Propose(t, e, stream.Command{Op: stream.OpCreate, Name: name, Expiry: stream.Forever()})
		appenders.Go(func() {
			for i := range each {
				enginetest.Propose(t, e, *enginetest.Appended(name, fmt.Sprintf("%d;", i)))
			}
		})
	}
	appenders.Wait()
	stop()
	compactor.Wait()
	enginetest.CloseEngine(t, e)
	d.Close(t)

	d = enginetest.OpenDisk(t, fs)
	e = enginetest.Open(t, d.Options(&grouptest.Recorder{}))
	for w := range writers {
		if got := grouptest.Content(t, e, stream.Name(fmt.Sprintf("v1/%d", w))); got != want {
			t.Errorf("writer %d: content is %q", w, got)
		}
	}
	enginetest.CloseEngine(t, e)
	d.Close(t)
}

// A damaged snapshot stops the start with its file, in its header and in its
// content; an older one is no substitute.
func TestADamagedSnapshotStopsTheStart(t *testing.T) {
	for _, at := range []int64{3, 40, -12} {
		fs := faultfs.New()
		d := enginetest.OpenDisk(t, fs)
		e := enginetest.Open(t, d.Options(&grouptest.Recorder{}))
		for i := range 2 {
			name := stream.Name(fmt.Sprintf("v1/%d", i))
			enginetest.Propose(t, e, stream.Command{Op: stream.OpCreate, Name: name, Expiry: stream.Forever()})
			if err := e.Compact(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		enginetest.CloseEngine(t, e)
		d.Close(t)
		newest, size := enginetest.NewestSnapshot(t, fs)
		if at < 0 {
			at += size
		}
		if err := fs.FlipBit(newest, at, 1); err != nil {
			t.Fatal(err)
		}
		d = enginetest.OpenDisk(t, fs)
		o := enginetest.Defaults(t)
		with := d.Options(&grouptest.Recorder{})
		o.Logs, o.Stable, o.Snapshots, o.Observer = with.Logs, with.Stable, with.Snapshots, with.Observer
		_, err := raftgroup.Open(o)
		var corruption *raftsnap.CorruptionError
		if !errors.As(err, &corruption) || corruption.File != newest {
			t.Errorf("damage at %d: %v", at, err)
		}
		d.Close(t)
	}
}

// An entry that this build cannot read ends the group: the node is told once,
// nothing after it is applied, and no snapshot hides it.
func TestAnEntryThatCannotBeRead(t *testing.T) {
	store, snapshots := raft.NewInmemStore(), raft.NewInmemSnapshotStore()
	e := enginetest.Open(t, raftgroup.Options{Logs: store, Stable: store, Snapshots: snapshots, Observer: &grouptest.Recorder{}})
	enginetest.Propose(t, e, stream.Command{Op: stream.OpCreate, Name: "v1/a", Expiry: stream.Forever()})
	term := e.Term()
	enginetest.CloseEngine(t, e)
	last, err := store.LastIndex()
	if err != nil {
		t.Fatal(err)
	}
	if err := store.StoreLog(&raft.Log{Index: last + 1, Term: term, Data: []byte("from the future")}); err != nil {
		t.Fatal(err)
	}
	var fatal []error
	o := enginetest.Defaults(t)
	o.Logs, o.Stable, o.Snapshots, o.Observer = store, store, snapshots, &grouptest.Recorder{}
	o.OnFatal = func(err error) { fatal = append(fatal, err) }
	e, err = raftgroup.Open(o)
	if err != nil {
		t.Fatal(err)
	}
	if err := e.Confirm(t.Context()); !errors.Is(err, group.ErrShutdown) || e.Leads() {
		t.Fatalf("it leads with a stale state: %v", err)
	}
	if _, err := e.Propose(t.Context(), enginetest.Appended("v1/a", "x")); !errors.Is(err, group.ErrShutdown) {
		t.Errorf("Propose afterwards: %v", err)
	}
	e.Replica().View(func(m *stream.Machine) {
		if info, err := m.Stat("v1/a", 0); err != nil || info.Tail != 0 {
			t.Errorf("applied afterwards: %+v, %v", info, err)
		}
	})
	if err := e.Compact(t.Context()); err == nil || !strings.Contains(err.Error(), "index") {
		t.Errorf("Compact afterwards: %v", err)
	}
	enginetest.CloseEngine(t, e)
	if len(fatal) != 1 || !errors.Is(fatal[0], formats.ErrNewer) {
		t.Errorf("OnFatal was told %v", fatal)
	}
}

// A proposal gets an answer while the engine closes, and Close returns.
// In a bubble, one that waits for ever fails the test.
func TestCloseWhileProposing(t *testing.T) {
	for range 50 {
		synctest.Test(t, func(t *testing.T) {
			store := raft.NewInmemStore()
			e := enginetest.Open(t, raftgroup.Options{
				Logs: store, Stable: store, Snapshots: raft.NewInmemSnapshotStore(), Observer: &grouptest.Recorder{},
			})
			enginetest.Propose(t, e, stream.Command{Op: stream.OpCreate, Name: "v1/a", Expiry: stream.Forever()})
			acknowledged := make(chan int)
			for range 8 {
				go func() {
					n := 0
					for {
						r, err := e.Propose(t.Context(), enginetest.Appended("v1/a", "x"))
						if err != nil {
							break
						}
						if r.Err == nil {
							n++
						}
					}
					acknowledged <- n
				}()
			}
			for range 20 {
				enginetest.Propose(t, e, *enginetest.Appended("v1/a", "x"))
			}
			enginetest.CloseEngine(t, e)
			total := 20
			for range 8 {
				total += <-acknowledged
			}
			if got := grouptest.Content(t, e, "v1/a"); len(got) != total {
				t.Errorf("%d acknowledged, %d there", total, len(got))
			}
			enginetest.CloseEngine(t, e)
		})
	}
}

// Space is asked for before data is proposed, and never for what frees it.
func TestReserve(t *testing.T) {
	full := false
	o := raftgroup.Options{Observer: &grouptest.Recorder{}}
	o.Reserve = func(n int) error {
		if full {
			return fmt.Errorf("%w: %d bytes", group.ErrNoSpace, n)
		}
		return nil
	}
	e := enginetest.Open(t, o)
	enginetest.Propose(t, e, stream.Command{Op: stream.OpCreate, Name: "v1/a", Expiry: stream.Forever()})
	full = true
	if _, err := e.Propose(t.Context(), enginetest.Appended("v1/a", "x")); !errors.Is(err, group.ErrNoSpace) {
		t.Errorf("append without space: %v", err)
	}
	enginetest.Propose(t, e, stream.Command{Op: stream.OpDelete, Name: "v1/a"})
	enginetest.CloseEngine(t, e)
}
