package restore_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold/deletion"
	"ursula/core/cold/manifest"
	"ursula/core/cold/rootcheck"
	"ursula/core/node"
	"ursula/core/objstore"
	"ursula/core/restore"
	"ursula/core/storage/vfs"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/stream"
	"ursula/integration/lib/testtier"
)

func expectEpoch(t *testing.T, s shared, want uint64) {
	t.Helper()
	if id, err := manifest.ReadIdentity(t.Context(), s); err != nil || id.Epoch != want {
		t.Errorf("the store has %+v, %v; want epoch %d", id, err, want)
	}
}

func TestARunningClusterKeepsItsStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShared(t)
		n := open(t, s.options(t, faultfs.New()))
		fill(t, n)
		backUp(t, n, "b")
		for _, backup := range []string{"", "b"} {
			disk := faultfs.New()
			_, err := restore.Restore(t.Context(), s, restore.Options{Node: s.options(t, disk), Backup: backup})
			if left, _ := disk.List("data"); !errors.Is(err, restore.ErrAlive) || len(left) > 0 {
				t.Errorf("restored with %v, and left %v", err, left)
			}
		}
		expectEpoch(t, s, 1)
		checkAndClose(t, n)
	})
}

// fullDisk has no room for Raft snapshots.
type fullDisk struct{ vfs.FS }

func (d fullDisk) Create(name string) (vfs.File, error) {
	if strings.HasPrefix(name, "data/groups/") {
		return nil, syscall.ENOSPC
	}
	return d.FS.Create(name)
}

func TestAFailedRestoreTakesNothingOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, disk := newShared(t), faultfs.New()
		n := open(t, s.options(t, disk))
		fill(t, n)
		closeNode(t, n)
		o := restore.Options{Node: s.options(t, faultfs.New())}
		o.Node.FS = fullDisk{o.Node.FS}
		if _, err := restore.Restore(t.Context(), s, o); err == nil {
			t.Fatal("restored to a full disk")
		}
		if left, _ := o.Node.FS.List("data"); len(left) > 0 {
			t.Errorf("the directory has %v", left)
		}
		expectEpoch(t, s, 1)
		checkAndClose(t, open(t, s.options(t, disk)))
	})
}

func TestTheLoserOfTwoRestoresLeavesAnEmptyDirectory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShared(t)
		n := open(t, s.options(t, faultfs.New()))
		fill(t, n)
		checkpoint()
		closeNode(t, n)
		winner, loser := restore.Options{Node: s.options(t, faultfs.New())}, restore.Options{Node: s.options(t, faultfs.New())}
		plan, err := restore.Prepare(t.Context(), s, loser)
		if err != nil {
			t.Fatal(err)
		}
		defer plan.Close()
		if _, err := restore.Restore(t.Context(), s, winner); err != nil {
			t.Fatal(err)
		}
		if _, err := plan.Execute(t.Context()); !errors.Is(err, objstore.ErrConflict) || !strings.Contains(err.Error(), "nothing is restored into data") {
			t.Errorf("the second restore: %v", err)
		}
		if left, _ := loser.Node.FS.List("data"); len(left) > 0 {
			t.Errorf("the directory has %v", left)
		}
		checkAndClose(t, open(t, winner.Node))
	})
}

func TestAForcedTakeoverKeepsTheLastCheckpoint(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShared(t)
		o := s.options(t, faultfs.New())
		o.OnFatal = func(error) {}
		old := open(t, o)
		fill(t, old)
		forced := restore.Options{Node: s.options(t, faultfs.New()), Force: true}
		plan, err := restore.Prepare(t.Context(), s, forced)
		if err != nil {
			t.Fatal(err)
		}
		checkpoint()
		if _, err := plan.Execute(t.Context()); err != nil {
			t.Fatal(err)
		}
		closeNode(t, old)
		expectEpoch(t, s, 2)
		checkAndClose(t, open(t, forced.Node))
	})
}

// Whether or not a lost history reached the store, its offsets are never issued again.
func TestRestoresNeverReuseOffsets(t *testing.T) {
	testtier.Large(t)
	synctest.Test(t, func(t *testing.T) {
		s := newShared(t)
		n := open(t, s.options(t, faultfs.New()))
		create(t, n, 0)
		backUp(t, n, "b")
		closeNode(t, n)
		var newest uint64
		for round := range 12 {
			o := restore.Options{Node: s.options(t, faultfs.New()), Backup: "b", Force: true}
			if _, err := restore.Restore(t.Context(), s, o); err != nil {
				t.Fatal(err)
			}
			if round%2 == 0 {
				o.Node, _ = alone(t, o.Node.FS.(*faultfs.FS)) // leaves no trace in the store
			}
			n = open(t, o.Node)
			add(t, n, 0, "more")
			create(t, n, 1)
			kept, err := n.Head(t.Context(), name(0))
			if err != nil {
				t.Fatal(err)
			}
			first, second := kept.CurrentIncarnation(), tailOf(t, n, 1).Incarnation
			if min(first, second) <= newest {
				t.Fatalf("restore %d issues the incarnations %d and %d after %d", round, first, second, newest)
			}
			newest = max(first, second)
			if round%2 == 1 {
				checkpoint()
			}
			closeNode(t, n)
		}
	})
}

func TestARestoreAppliesTheHeartbeatsDeletions(t *testing.T) {
	const deleted, replaced, trimmed, source = 0, 1, 2, 4
	synctest.Test(t, func(t *testing.T) {
		s := newShared(t)
		o := s.options(t, faultfs.New())
		o.CheckpointEvery = time.Hour
		n := open(t, o)
		fill(t, n)
		fork := &stream.Fork{Source: name(source), Requested: stream.Offset{Position: stream.CurrentTail}}
		if _, err := n.Create(t.Context(), &stream.Command{Name: "v1/fork", Expiry: stream.Forever(), Fork: fork}); err != nil {
			t.Fatal(err)
		}
		backUp(t, n, "b")
		for _, i := range []int{deleted, replaced, source} {
			if err := n.Delete(t.Context(), name(i)); err != nil {
				t.Fatal(err)
			}
		}
		create(t, n, replaced)
		trim(t, n, trimmed)
		checkpoint() // only heartbeats are due
		closeNode(t, n)

		n = restored(t, s, restore.Options{To: newShared(t)})
		for i, want := range map[int]error{deleted: stream.ErrNotFound, replaced: stream.ErrNotFound, trimmed: nil, source: stream.ErrGone} {
			if _, err := n.Head(t.Context(), name(i)); !errors.Is(err, want) {
				t.Errorf("%s: %v, want %v", name(i), err, want)
			}
		}
		if got, _ := content(t, n, "v1/fork"); got != "kept 4" {
			t.Errorf("the fork has %q", got)
		}
		closeNode(t, n)

		if err := s.Put(t.Context(), "heartbeat.json", make([]byte, 100)); err != nil {
			t.Fatal(err)
		}
		plan, err := restore.Prepare(t.Context(), s, restore.Options{To: newShared(t), Node: s.options(t, faultfs.New())})
		if err != nil || len(plan.Losses) != 1 || !strings.Contains(plan.Losses[0].Error(), "may be back") {
			t.Fatalf("with a damaged heartbeat: %+v, %v", plan, err)
		}
		plan.Close()
		checkAndClose(t, restored(t, s, restore.Options{Backup: "b"}))
	})
}

// A stream that expired by a wrong clock returns. A heartbeat from before that must not delete it.
func TestAnOlderHeartbeatDeletesNoStreamThatHasReturned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, disk := newShared(t), faultfs.New()
		var ahead atomic.Int64
		o := s.options(t, disk)
		o.CheckpointEvery, o.ExpiryGrace = 100*time.Hour, 24*time.Hour
		o.Now = func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
		n := open(t, o)
		if _, err := n.Create(t.Context(), &stream.Command{Name: name(0), Expiry: stream.Expiry{TTL: 3600}}); err != nil {
			t.Fatal(err)
		}
		backUp(t, n, "b")
		ahead.Store(int64(2 * time.Hour))
		time.Sleep(time.Minute)
		synctest.Wait()
		outdated, _, err := s.Read(t.Context(), "heartbeat.json", manifest.MaxHeartbeat)
		if err != nil || !strings.Contains(string(outdated), string(name(0))) {
			t.Fatalf("the heartbeat is %s, %v", outdated, err)
		}
		ahead.Store(0)
		time.Sleep(time.Minute)
		add(t, n, 0, "returned")
		left := disk.KillClone()
		recovered := func(survivors ...restore.Survivor) {
			t.Helper()
			if err := s.Put(t.Context(), "heartbeat.json", outdated); err != nil {
				t.Fatal(err)
			}
			n := restored(t, s, restore.Options{Survivors: survivors, To: newShared(t)})
			defer closeNode(t, n)
			expect(t, n, 0, "returned")
		}
		closeNode(t, n)
		recovered(survivor(t, left))

		n = open(t, o)
		backUp(t, n, "c")
		closeNode(t, n)
		recovered()
	})
}

// trim publishes a snapshot of a stream, and trims the bytes before it.
func trim(t *testing.T, n *node.Node, i int) {
	t.Helper()
	_, info := content(t, n, name(i))
	for _, c := range []*stream.Command{
		{Op: stream.OpPublish, Snapshot: &stream.Published{At: info.Tail, Digest: "d", Size: 1}, Data: []byte("s")},
		{Op: stream.OpTrim, Position: info.Tail},
	} {
		c.Name, c.ID = info.Name, info.ID
		if _, err := n.Change(t.Context(), c); err != nil {
			t.Fatal(err)
		}
	}
}

// afterListing calls a function once, after the first listing of a prefix.
type afterListing struct {
	shared
	prefix string
	call   func()
}

func (s *afterListing) List(ctx context.Context, prefix string) iter.Seq2[objstore.Object, error] {
	return func(yield func(objstore.Object, error) bool) {
		s.shared.List(ctx, prefix)(yield)
		if call := s.call; prefix == s.prefix && call != nil {
			s.call = nil
			call()
		}
	}
}

func TestTheReplacedStateKeepsObjectsThatAreNewerThanTheListing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShared(t)
		old := open(t, s.options(t, faultfs.New()))
		fill(t, old)
		backUp(t, old, "b")
		checkpoint()
		from := &afterListing{shared: s, prefix: "g", call: func() {
			add(t, old, 5, "last words")
			checkpoint()
			closeNode(t, old)
		}}
		restoreAndSweep(t, from, "b", func(*node.Node) {})
		expectWhole(t, s, "b", "before-restore-1")
	})
}

// Nothing says which objects a damaged root needs, and it may be repaired later.
func TestTheReplacedStateKeepsTheObjectsOfADamagedRoot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShared(t)
		n := open(t, s.options(t, faultfs.New()))
		backUp(t, n, "b")
		fill(t, n)
		closeNode(t, n)
		root, err := manifest.ReadRoot(t.Context(), s, 1)
		if err := errors.Join(err, s.Put(t.Context(), "g00001/root.json", []byte("damaged"))); err != nil {
			t.Fatal(err)
		}
		restoreAndSweep(t, s, "b", func(n *node.Node) {
			if all, err := n.Cold().Backups.Backups(t.Context()); err != nil || len(all) != 2 || !all[1].Damaged() {
				t.Errorf("the node lists %+v, %v", all, err)
			}
		})
		if r, err := rootcheck.New(s).Check(t.Context(), root); err != nil || r.Unread != nil || r.Missing != nil {
			t.Errorf("the root has lost %v (%v, %v)", r.Missing, r.Unread, err)
		}
	})
}

// A leader writes its part after its checkpoint, so a backup can become complete without a change
// of any root.
func TestATakeoverKeepsABackupThatIsNewerThanItsPlan(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, id := newShared(t), manifest.BackupID{Name: "b", Request: "r-b"}
		old := open(t, s.options(t, faultfs.New()))
		fill(t, old)
		backUp(t, old, id.Name)
		closeNode(t, old)
		last, err := manifest.ReadBackup(t.Context(), s, id, 2)
		if err := errors.Join(err, deletion.BackupPart(t.Context(), s, id, 2)); err != nil {
			t.Fatal(err)
		}
		o := restore.Options{Node: s.options(t, faultfs.New())}
		plan, err := restore.Prepare(t.Context(), s, o)
		if err := errors.Join(err, manifest.WriteBackup(t.Context(), s, id, last)); err != nil {
			t.Fatal(err)
		}
		defer plan.Close()
		if _, err := plan.Execute(t.Context()); err != nil {
			t.Fatal(err)
		}
		n := open(t, o.Node)
		defer closeNode(t, n)
		if all, err := n.Cold().Backups.Backups(t.Context()); err != nil || len(all) != 1 || !all[0].Complete() {
			t.Errorf("the node keeps %+v, %v", all, err)
		}
	})
}

// A leader claims its root before its first checkpoint, for example in a store that the cluster is
// moving to.
func TestAGroupWithoutACheckpointIsALoss(t *testing.T) {
	for _, copied := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			s := newShared(t)
			n := open(t, s.options(t, faultfs.New()))
			fill(t, n)
			closeNode(t, n)
			root, err := manifest.ReadRoot(t.Context(), s, 1)
			id, unread := manifest.ReadIdentity(t.Context(), s)
			if err := errors.Join(err, unread); err != nil {
				t.Fatal(err)
			}
			deleteAll(t, s, func(key string) bool {
				return key == "g00001/root.json" || !copied && strings.HasPrefix(key, "g00001/")
			})
			claim := manifest.NewWriter(s, id, 1).WithLineage(func() manifest.Lineage { return root.Lineage })
			if _, err := claim.Claim(t.Context(), root.Term); err != nil {
				t.Fatal(err)
			}
			_, err = restore.Restore(t.Context(), s, restore.Options{Node: s.options(t, faultfs.New())})
			if !errors.Is(err, restore.ErrIncomplete) || !strings.Contains(err.Error(), "group 1: all of its streams") {
				t.Fatalf("objects: %v: restored with %v", copied, err)
			}
			// A takeover would delete the group's objects.
			_, err = restore.Restore(t.Context(), s, restore.Options{Node: s.options(t, faultfs.New()), Partial: true})
			if errors.Is(err, restore.ErrIncomplete) != copied || !copied && err != nil {
				t.Errorf("objects: %v: a partial restore in place: %v", copied, err)
			}
		})
	}
}

// beforeCreate calls a function before it creates one key.
type beforeCreate struct {
	shared
	key  string
	call func()
}

func (b beforeCreate) Create(ctx context.Context, key string, parts ...[]byte) (objstore.Version, error) {
	if key == b.key {
		b.call()
	}
	return b.shared.Create(ctx, key, parts...)
}

// The new cluster does not know such a backup, and deletes its objects.
func TestABackupThatEndsAfterATakeoverDoesNotSucceed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, takenOver := newShared(t), make(chan struct{})
		o := shared{beforeCreate{s, "backups/b/r-b/g00002.json", func() { <-takenOver }}}.options(t, faultfs.New())
		o.OnFatal = func(error) {}
		old := open(t, o)
		defer old.Close()
		fill(t, old)
		if err := old.Cold().Backups.CreateBackup(t.Context(), "b", "r-b"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		synctest.Wait()
		_, err := restore.Restore(t.Context(), s, restore.Options{Node: s.options(t, faultfs.New()), Force: true})
		if close(takenOver); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		synctest.Wait()
		if all, _ := old.Cold().Backups.Backups(t.Context()); len(all) == 1 && all[0].Complete() {
			t.Errorf("the old cluster reports %+v", all)
		}
	})
}

// A leader writes its first checkpoint at once, also for a group without streams. A split's parent
// waits for a heartbeat.
func TestAYoungClusterWithoutStreamsIsRestored(t *testing.T) {
	for _, clean := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			s := newShared(t)
			stop := func(n *node.Node) {
				if time.Sleep(100 * time.Millisecond); clean {
					_ = n.Shutdown(t.Context())
					return
				}
				time.Sleep(manifest.HeartbeatEvery + 2*time.Second)
				closeNode(t, n)
			}
			n := open(t, s.options(t, faultfs.New()))
			stop(n)
			n = restored(t, s, restore.Options{})
			time.Sleep(time.Second)
			split(t, n, 1, false)
			stop(n)
			stop(restored(t, s, restore.Options{}))
			other := newShared(t)
			stop(restored(t, s, restore.Options{To: other}))
			for range 2 { // no node starts in between
				if _, err := restore.Restore(t.Context(), other, restore.Options{Node: other.options(t, faultfs.New())}); err != nil {
					t.Fatal(err)
				}
			}
		})
	}
}

// The backup of a replaced state has no streams of a group whose root was lost.
func TestTheReplacedStateOfALostRootIsRestoredOnlyInPart(t *testing.T) {
	testtier.Large(t)
	for _, c := range []struct {
		group   uint32 // 3 is the child of a split
		deleted bool
	}{{1, false}, {3, false}, {3, true}} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, key := newShared(t), fmt.Sprintf("g%05d/root.json", c.group)
				n := open(t, s.options(t, faultfs.New()))
				backUp(t, n, "b")
				split(t, n, 0, false)
				fill(t, n)
				checkpoint()
				closeNode(t, n)
				err := s.Put(t.Context(), key, []byte("damaged"))
				if c.deleted {
					err = s.Delete(t.Context(), key)
				}
				if err != nil {
					t.Fatal(err)
				}
				n = restored(t, s, restore.Options{Backup: "b"})
				checkpoint()
				closeNode(t, n)

				if all, err := restore.ListBackups(t.Context(), s); err != nil || len(all) != 2 || !slices.Equal(all[1].Missing, []string{key}) {
					t.Errorf("the store lists %+v, %v", all, err)
				}
				if found, err := restore.Verify(t.Context(), s); err != nil || len(found.Damage) != 1 {
					t.Errorf("verified with %+v, %v", found, err)
				}
				o := restore.Options{Node: s.options(t, faultfs.New()), Backup: "before-restore-1", To: newShared(t)}
				if _, err := restore.Restore(t.Context(), s, o); !errors.Is(err, restore.ErrIncomplete) {
					t.Fatalf("restored with %v", err)
				}
				o.Partial = true
				report, err := restore.Restore(t.Context(), s, o)
				if err != nil || len(report.Losses) != 1 || report.Groups[0].Streams == 0 {
					t.Fatalf("%+v, %v", report, err)
				}
			})
		})
	}
}

func TestATakeoverAppliesDeletionsThatAreNewerThanItsPlan(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShared(t)
		o := s.options(t, faultfs.New())
		o.CheckpointEvery = time.Hour
		n := open(t, o)
		create(t, n, 0)
		backUp(t, n, "b")
		o.FS = faultfs.New()
		plan, err := restore.Prepare(t.Context(), s, restore.Options{Node: o})
		if err != nil {
			t.Fatal(err)
		}
		defer plan.Close()
		if err := n.Delete(t.Context(), name(0)); err != nil {
			t.Fatal(err)
		}
		checkpoint() // only heartbeats are due
		closeNode(t, n)
		if _, err := plan.Execute(t.Context()); err != nil {
			t.Fatal(err)
		}
		n = open(t, o)
		defer closeNode(t, n)
		if _, err := n.Head(t.Context(), name(0)); !errors.Is(err, stream.ErrNotFound) {
			t.Errorf("the deleted stream is back: %v", err)
		}
	})
}
