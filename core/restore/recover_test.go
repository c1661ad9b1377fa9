package restore_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold/coldobject"
	"ursula/core/cold/coldobject/coldobjecttest"
	"ursula/core/cold/manifest"
	"ursula/core/node"
	"ursula/core/node/datadir"
	"ursula/core/objstore"
	"ursula/core/objstore/dirstore"
	"ursula/core/restore"
	"ursula/core/storage/journal"
	"ursula/core/storage/raftlog"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/store"
	"ursula/core/stream"
	"ursula/integration/lib/testtier"
)

// survivor opens the data directory on a disk, and fails the test if anything changes it.
func survivor(t *testing.T, disk *faultfs.FS, objects ...objstore.Store) restore.Survivor {
	t.Helper()
	s, err := datadir.OpenSurvivor(disk, "data")
	if err != nil {
		t.Fatal(err)
	}
	disk.Observe(func(op faultfs.Op, name string) { t.Errorf("the surviving disk was changed: %v %s", op, name) })
	return restore.Survivor{Survivor: s, Objects: objects}
}

// crash returns the disk of a node as a power cut leaves it.
func crash(t *testing.T, n *node.Node, disk *faultfs.FS) *faultfs.FS {
	t.Helper()
	left := disk.CrashClone(rand.New(rand.NewPCG(1, 2)))
	closeNode(t, n)
	return left
}

func closeNode(t *testing.T, n *node.Node) {
	t.Helper()
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}
}

func checkpoint() {
	time.Sleep(21 * time.Second)
	synctest.Wait()
}

func expect(t *testing.T, n *node.Node, i int, want string) stream.Info {
	t.Helper()
	got, info := content(t, n, name(i))
	if got != want {
		t.Errorf("%s has %q, want %q", name(i), got, want)
	}
	return info
}

func tailOf(t *testing.T, n *node.Node, i int) stream.Offset {
	t.Helper()
	_, info := content(t, n, name(i))
	return info.At(info.Tail)
}

// alone returns the options of a node without an object store, and its directory of cold objects.
func alone(t *testing.T, disk *faultfs.FS) (node.Options, shared) {
	t.Helper()
	b, err := dirstore.Open(dirstore.Options{FS: disk, Dir: "cold"})
	if err != nil {
		t.Fatal(err)
	}
	o := shared{b}.options(t, disk)
	o.CheckpointEvery = 0
	return o, shared{b}
}

func deleteAll(t *testing.T, s shared, which func(key string) bool) {
	t.Helper()
	for object, err := range s.List(t.Context(), "") {
		if err == nil && which(object.Key) {
			err = s.Delete(t.Context(), object.Key)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

func TestRecoverKeepsWhatOnlyTheDiskHas(t *testing.T) {
	testtier.Slow(t)
	testtier.Large(t)
	for _, splits := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			s, disk := newShared(t), faultfs.New()
			n := open(t, s.options(t, disk))
			acknowledged := fill(t, n)
			if splits {
				split(t, n, 0, false)
				split(t, n, 1, true)
			}
			create(t, n, 30)
			left := crash(t, n, disk)

			n = restored(t, s, restore.Options{Survivors: []restore.Survivor{survivor(t, left)}})
			time.Sleep(3 * time.Hour)
			expect(t, n, 30, "kept 30")
			if info := expect(t, n, 3, "kept 3lost"); info.Check(acknowledged) != nil {
				t.Errorf("the acknowledged offset %s is refused", acknowledged)
			}
			checkAndClose(t, n)
			verify(t, s)
		})
	}
}

func TestRecoverTakesTheStoreWhereItIsNewer(t *testing.T) {
	testtier.Large(t)
	synctest.Test(t, func(t *testing.T) {
		s, disk := newShared(t), faultfs.New()
		n := open(t, s.options(t, disk))
		fill(t, n)
		old := disk.KillClone()
		split(t, n, 0, false)
		add(t, n, 4, " and more")
		create(t, n, 30)
		checkpoint()
		checkpoint()
		closeNode(t, n)

		n = restored(t, s, restore.Options{Survivors: []restore.Survivor{survivor(t, old.KillClone())}, To: newShared(t)})
		expect(t, n, 4, "kept 4 and more")
		expect(t, n, 30, "kept 30")
		closeNode(t, n)

		// The operator wants the old copy. What came later stays in a backup.
		n = restored(t, s, restore.Options{Survivors: []restore.Survivor{survivor(t, old)}, Prefer: "data"})
		time.Sleep(3 * time.Hour)
		checkAndClose(t, n)
		n = restored(t, s, restore.Options{Backup: "before-restore-1", To: newShared(t)})
		expect(t, n, 4, "kept 4 and more")
		closeNode(t, n)
	})
}

// Each of two recoveries from one copy must refuse the offsets of the other, and of the original.
func TestRecoverWithoutAStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk, big := faultfs.New(), strings.Repeat("x", 20<<10)
		o, _ := alone(t, disk)
		n := open(t, o)
		for i := range 10 {
			create(t, n, i)
			add(t, n, i, big)
			synctest.Wait()
		}
		kept, backup := tailOf(t, n, 0), disk.KillClone()
		add(t, n, 0, "AAAA")
		lost := []stream.Offset{tailOf(t, n, 0)}
		closeNode(t, n)

		for range 2 {
			old := backup.KillClone()
			_, objects := alone(t, old)
			o, _ := alone(t, faultfs.New())
			report, err := restore.Restore(t.Context(), nil, restore.Options{Node: o, Survivors: []restore.Survivor{survivor(t, old, objects)}})
			if err != nil || report.Copied == 0 {
				t.Fatalf("%+v, %v", report, err)
			}
			n = open(t, o)
			add(t, n, 0, "BBBB")
			expect(t, n, 9, "kept 9"+big)
			info := expect(t, n, 0, "kept 0"+big+"BBBB")
			for _, offset := range lost {
				if info.Check(offset) == nil {
					t.Errorf("the offset %s of other bytes is accepted", offset)
				}
			}
			if info.Check(kept) != nil || info.Resume(lost[0]) != kept {
				t.Errorf("resume at %s, want %s", info.Resume(lost[0]), kept)
			}
			lost = append(lost, tailOf(t, n, 0))
			closeNode(t, n)
		}
	})
}

// The journal still has the bytes that were flushed to the lost store.
func TestRecoverRefillsAnEmptiedStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, disk := newShared(t), faultfs.New()
		n := open(t, s.options(t, disk))
		fill(t, n)
		left := crash(t, n, disk)
		deleteAll(t, s, func(string) bool { return true })
		n = restored(t, s, restore.Options{Survivors: []restore.Survivor{survivor(t, left)}})
		checkpoint()
		closeNode(t, n)
		checkAndClose(t, restored(t, s, restore.Options{}))
	})
}

func TestDivergedHistoriesNeedAChoice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, disk := newShared(t), faultfs.New()
		n := open(t, s.options(t, disk))
		fill(t, n)
		fenced := crash(t, n, disk)
		n = restored(t, s, restore.Options{})
		add(t, n, 3, "other")
		checkpoint()
		closeNode(t, n)

		with := func(o restore.Options) restore.Options {
			o.Node, o.Survivors = s.options(t, faultfs.New()), []restore.Survivor{survivor(t, fenced.KillClone())}
			return o
		}
		if _, err := restore.Restore(t.Context(), s, with(restore.Options{Force: true, Partial: true})); !errors.Is(err, restore.ErrDiverged) {
			t.Fatalf("without a choice: %v", err)
		}
		for prefer, want := range map[string]string{"data": "kept 3lost", restore.TheStore: "kept 3other"} {
			n = restored(t, s, with(restore.Options{Prefer: prefer, To: newShared(t)}))
			expect(t, n, 3, want)
			closeNode(t, n)
		}
		if _, err := restore.Restore(t.Context(), s, with(restore.Options{Prefer: "dta"})); err == nil {
			t.Error("a mistyped choice is accepted")
		}
	})
}

// Two copies of a directory have the same terms and indexes for different appends.
func TestDivergedCopiesNeedAChoice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := faultfs.New()
		o, _ := alone(t, disk)
		n := open(t, o)
		create(t, n, 0)
		closeNode(t, n)
		var survivors []restore.Survivor
		for _, data := range []string{"A", "B"} {
			copied := disk.KillClone()
			o, _ := alone(t, copied)
			n = open(t, o)
			add(t, n, 0, data)
			closeNode(t, n)
			survivors = append(survivors, survivor(t, copied))
		}
		o, _ = alone(t, faultfs.New())
		if _, err := restore.Restore(t.Context(), nil, restore.Options{Node: o, Survivors: survivors}); !errors.Is(err, restore.ErrDiverged) {
			t.Fatalf("recovered with %v", err)
		}
		if _, err := restore.Restore(t.Context(), nil, restore.Options{Node: o, Survivors: []restore.Survivor{survivor(t, disk), survivors[1]}}); err != nil {
			t.Fatalf("a copy and its continuation: %v", err)
		}
		n = open(t, o)
		expect(t, n, 0, "kept 0B")
		closeNode(t, n)
	})
}

func TestRecoverRefusesAnotherClustersStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		own, other, disk := newShared(t), newShared(t), faultfs.New()
		for s, disk := range map[shared]*faultfs.FS{own: disk, other: faultfs.New()} {
			n := open(t, s.options(t, disk))
			fill(t, n)
			closeNode(t, n)
		}
		o := restore.Options{Node: other.options(t, faultfs.New()), Survivors: []restore.Survivor{survivor(t, disk)}, Prefer: "data", Force: true}
		if _, err := restore.Restore(t.Context(), other, o); !errors.Is(err, manifest.ErrForeign) {
			t.Errorf("recovered with %v", err)
		}
	})
}

func TestRecoverReplacesADamagedManifest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, disk := newShared(t), faultfs.New()
		n := open(t, s.options(t, disk))
		fill(t, n)
		left := crash(t, n, disk)
		if err := errors.Join(s.Put(t.Context(), "g00001/root.json", []byte("{")), s.Delete(t.Context(), "g00002/root.json")); err != nil {
			t.Fatal(err)
		}
		n = restored(t, s, restore.Options{Survivors: []restore.Survivor{survivor(t, left)}})
		checkpoint()
		closeNode(t, n)
		checkAndClose(t, restored(t, s, restore.Options{}))
	})
}

func TestAStoreWithoutItsIdentityIsRestored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShared(t)
		n := open(t, s.options(t, faultfs.New()))
		fill(t, n)
		for i, damage := range []func() error{
			func() error { return s.Delete(t.Context(), "identity.json") },
			func() error { return s.Put(t.Context(), "identity.json", []byte("{")) },
			func() error { return s.Put(t.Context(), "identity.json", make([]byte, 17<<10)) }, // oversized
		} {
			checkpoint()
			checkAndClose(t, n)
			if err := damage(); err != nil {
				t.Fatal(err)
			}
			n = restored(t, s, restore.Options{})
			expectEpoch(t, s, uint64(2+i))
		}
		checkAndClose(t, n)
	})
}

func TestRecoverReadsAJournalUpToItsDamage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := faultfs.New()
		o, _ := alone(t, disk)
		n := open(t, o)
		create(t, n, 0)
		add(t, n, 0, "DAMAGED")
		add(t, n, 0, "later")
		closeNode(t, n)
		overwrite(t, disk, "data/journal", "DAMAGED")

		o, _ = alone(t, faultfs.New())
		recovery := restore.Options{Node: o, Survivors: []restore.Survivor{survivor(t, disk)}}
		if _, err := restore.Restore(t.Context(), nil, recovery); !errors.Is(err, restore.ErrIncomplete) {
			t.Fatalf("recovered with %v", err)
		}
		recovery.Partial = true
		if _, err := restore.Restore(t.Context(), nil, recovery); err != nil {
			t.Fatal(err)
		}
		n = open(t, o)
		expect(t, n, 0, "kept 0")
		closeNode(t, n)
	})
}

// overwrite damages a text in the files of a directory.
func overwrite(t *testing.T, disk *faultfs.FS, dir, text string) {
	t.Helper()
	names, _ := disk.List(dir)
	for _, name := range names {
		f, err := disk.OpenReadWrite(path.Join(dir, name))
		if err != nil {
			t.Fatal(err)
		}
		size, _ := f.Size()
		all := make([]byte, size)
		_, _ = f.ReadAt(all, 0)
		if at := strings.Index(string(all), text); at >= 0 {
			_, err = f.WriteAt([]byte{0}, int64(at))
		}
		if err = errors.Join(err, f.Close()); err != nil {
			t.Fatal(err)
		}
	}
}

// objectWith returns the newest cold object that has a text. Compaction may have left older ones.
func objectWith(t *testing.T, s shared, text string) (key string, whole []byte) {
	t.Helper()
	for object, err := range s.List(t.Context(), "g") {
		if _, ok := coldobject.ParseKey(object.Key); err == nil && ok {
			if read, _, _ := s.Read(t.Context(), object.Key, 1<<20); coldobjecttest.Contains(read, text) {
				key, whole = object.Key, read
			}
		}
	}
	if key == "" {
		t.Fatalf("no object has %q", text)
	}
	return key, whole
}

func TestAPartialRestoreKeepsAllOtherBytes(t *testing.T) {
	testtier.Large(t)
	// The text is longer than what a digest in a table keeps of a stream's end.
	victim := strings.Repeat("VICTIM", 20)
	synctest.Test(t, func(t *testing.T) {
		s, disk := newShared(t), faultfs.New()
		n := open(t, s.options(t, disk))
		fill(t, n)
		checkpoint()
		from := tailOf(t, n, 5)
		add(t, n, 5, victim)
		to := tailOf(t, n, 5)
		checkpoint()
		closeNode(t, n)
		n = open(t, s.options(t, disk))
		add(t, n, 5, "after")
		for range 9 { // until there is a new full table
			add(t, n, 5, "")
			checkpoint()
		}
		time.Sleep(10 * time.Minute) // until compaction rests
		closeNode(t, n)
		key, whole := objectWith(t, s, victim)

		for _, damage := range []func() error{
			func() error {
				return s.Put(t.Context(), key, []byte(strings.Replace(string(whole), "VICTIM", "VICTOR", 1)))
			},
			func() error { return s.Delete(t.Context(), key) },
		} {
			if err := damage(); err != nil {
				t.Fatal(err)
			}
			o := restore.Options{Node: s.options(t, faultfs.New()), To: newShared(t)}
			if _, err := restore.Restore(t.Context(), s, o); !errors.Is(err, restore.ErrIncomplete) {
				t.Fatalf("restored with %v", err)
			}
			o.Partial = true
			report, err := restore.Restore(t.Context(), s, o)
			want := fmt.Sprintf(`stream "v1/s5": 120 bytes from offset %s to %s: %s`, from, to, key)
			if err != nil || len(report.Losses) != 1 || !strings.HasPrefix(report.Losses[0].Error(), want) {
				t.Fatalf("%+v, %v; want the loss %s", report, err, want)
			}
		}

		n = restored(t, s, restore.Options{Partial: true})
		defer closeNode(t, n)
		time.Sleep(2 * time.Hour) // compaction meets the missing object
		expect(t, n, 6, "kept 6")
		if page, err := n.Read(t.Context(), name(5), store.ReadRequest{From: to, Max: 1 << 20}); err != nil || page.Next != to.Position+5 {
			t.Errorf("after the loss: %+v, %v", page, err)
		} else {
			page.Release()
		}
		if err := s.Put(t.Context(), key, whole); err != nil {
			t.Fatal(err)
		}
		expect(t, n, 5, "kept 5"+victim+"after")
	})
}

func TestAPartialRestoreWithoutARoot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShared(t)
		n := open(t, s.options(t, faultfs.New()))
		split(t, n, 0, false)
		fill(t, n)
		checkpoint()
		closeNode(t, n)
		if err := s.Delete(t.Context(), "g00003/root.json"); err != nil {
			t.Fatal(err)
		}
		o := restore.Options{Node: s.options(t, faultfs.New()), Partial: true}
		if _, err := restore.Restore(t.Context(), s, o); !errors.Is(err, restore.ErrIncomplete) {
			t.Fatalf("in place: %v", err)
		}
		o.To = newShared(t)
		report, err := restore.Restore(t.Context(), s, o)
		if err != nil || len(report.Losses) != 1 || report.Groups[3].From != "" || report.Groups[0].Streams == 0 {
			t.Fatalf("%+v, %v", report, err)
		}
	})
}

// A lost table hides streams whose bytes are in the store. These must stay there.
func TestAPartialRestoreWithoutATable(t *testing.T) {
	testtier.Slow(t)
	testtier.Large(t)
	synctest.Test(t, func(t *testing.T) {
		s := newShared(t)
		n := open(t, s.options(t, faultfs.New()))
		fill(t, n)
		checkpoint()
		create(t, n, 30)
		checkpoint()
		closeNode(t, n)
		key, whole := objectWith(t, s, "kept 30")
		if err := s.Delete(t.Context(), key); err != nil {
			t.Fatal(err)
		}
		o := restore.Options{Node: s.options(t, faultfs.New()), Partial: true}
		report, err := restore.Restore(t.Context(), s, o)
		if err != nil || len(report.Losses) != 1 || report.Kept == "" {
			t.Fatalf("%+v, %v", report, err)
		}
		n = open(t, o.Node)
		time.Sleep(3 * time.Hour)
		checkAndClose(t, n)

		if err := s.Put(t.Context(), key, whole); err != nil {
			t.Fatal(err)
		}
		n = restored(t, s, restore.Options{Backup: report.Kept, To: newShared(t)})
		expect(t, n, 30, "kept 30")
		checkAndClose(t, n)
	})
}

// An operator goes back to a copy to undo a deletion, which the store has only in its heartbeat.
func TestAPreferredDirectoryKeepsStreamsThatTheHeartbeatDeletes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, disk, _, n := withOneStream(t)
		backUp(t, n, "b")
		add(t, n, 0, "+")
		old := disk.KillClone()
		if err := n.Delete(t.Context(), name(0)); err != nil {
			t.Fatal(err)
		}
		checkpoint() // only heartbeats are due
		closeNode(t, n)
		for prefer, want := range map[string]int{"": 0, "data": 1} {
			plan, err := restore.Prepare(t.Context(), s, restore.Options{
				Node: s.options(t, faultfs.New()), Survivors: []restore.Survivor{survivor(t, old.KillClone())}, Prefer: prefer,
			})
			if err != nil {
				t.Fatal(err)
			}
			if got := plan.Groups[groupOf(0)].Streams; got != want {
				t.Errorf("--prefer %q keeps %d streams, want %d", prefer, got, want)
			}
			plan.Close()
		}
	})
}

// A group that the preferred directory lacks comes from the store, without the streams that the
// heartbeat deletes.
func TestAPreferredDirectoryRevivesNoStreamOfAnotherGroup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, disk, o, n := withOneStream(t)
		old := disk.KillClone()
		backUp(t, n, "b")
		if err := n.Delete(t.Context(), name(0)); err != nil {
			t.Fatal(err)
		}
		checkpoint() // only heartbeats are due
		closeNode(t, n)

		logs, err := raftlog.Open(journal.Options{
			FS: old, Dir: datadir.JournalPath(o.Dir), Shards: o.Shards, SegmentBytes: o.SegmentBytes, OnFatal: o.OnFatal,
		})
		if err != nil {
			t.Fatal(err)
		}
		last, err := logs.Log(groupOf(0)).LastIndex()
		if err := errors.Join(err, logs.Log(groupOf(0)).DeleteRange(1, last), logs.Close()); err != nil {
			t.Fatal(err)
		}
		o.FS = faultfs.New()
		plan, err := restore.Prepare(t.Context(), s, restore.Options{Node: o, Survivors: []restore.Survivor{survivor(t, old)}, Prefer: "data"})
		if err != nil {
			t.Fatal(err)
		}
		defer plan.Close()
		if g := plan.Groups[groupOf(0)]; g.From != restore.TheStore || g.Streams != 0 || plan.Kept == "" {
			t.Errorf("the group has %+v, and the store is kept as %q", g, plan.Kept)
		}
	})
}

// probeHook calls a function before each check of a key with a prefix.
type probeHook struct {
	shared
	prefix string
	do     func()
}

func (s probeHook) Get(ctx context.Context, key string, dst []byte, offset int64) (int, error) {
	if strings.HasPrefix(key, s.prefix) && objstore.IsDirect(ctx) {
		s.do()
	}
	return s.shared.Get(ctx, key, dst, offset)
}

// A leader's first checkpoint begins with requests to the store, and has the appends that were
// committed meanwhile.
func TestARootWinsAgainstAReplicaThatEndsWhileItsCheckpointBegins(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, disk, o, n := withOneStream(t)
		backUp(t, n, "b")
		closeNode(t, n)

		began, answer := make(chan struct{}), make(chan struct{})
		slow := probeHook{s, coldobject.Prefix(groupOf(0)), sync.OnceFunc(func() { close(began); <-answer })}
		o.Objects = func() (node.Objects, error) { return slow, nil }
		n = open(t, o)
		<-began
		add(t, n, 0, "A")
		behind := disk.KillClone()
		add(t, n, 0, "B")
		close(answer)
		checkpoint()
		closeNode(t, n)

		for _, survivors := range [][]restore.Survivor{nil, {survivor(t, behind)}} {
			n = restored(t, s, restore.Options{Survivors: survivors, To: newShared(t)})
			expect(t, n, 0, "kept 0AB")
			closeNode(t, n)
		}
	})
}
