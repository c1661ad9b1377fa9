package restore_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold/coldobject"
	"ursula/core/node"
	"ursula/core/objstore"
	"ursula/core/restore"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/store"
	"ursula/core/store/storetest"
	"ursula/core/stream"
	"ursula/integration/lib/testtier"
)

// closeRewritten moves all bytes to new objects, and leaves none in the journal.
func closeRewritten(t *testing.T, n *node.Node) {
	t.Helper()
	checkpoint()
	rewrite(t, n)
	if err := node.NewScrubber(n).Journal(t.Context()); err != nil {
		t.Fatal(err)
	}
	closeNode(t, n)
}

// recoverFrom recovers a disk with a store, and checks that the plan has foreseen the result.
func recoverFrom(t *testing.T, from shared, disk *faultfs.FS, o restore.Options) (*node.Node, *restore.Report) {
	t.Helper()
	on := from
	if o.To != nil {
		on = o.To.(shared)
	}
	o.Node, o.Survivors = on.options(t, faultfs.New()), []restore.Survivor{survivor(t, disk.KillClone())}
	plan, err := restore.Prepare(t.Context(), from, o)
	if err != nil {
		t.Fatal(err)
	}
	defer plan.Close()
	foreseen := fmt.Sprint(plan.Rebuilt, plan.Losses)
	report, err := plan.Execute(t.Context())
	if err != nil || fmt.Sprint(report.Rebuilt, report.Losses) != foreseen {
		t.Fatalf("foreseen: %s; then: %+v, %v", foreseen, report, err)
	}
	return open(t, o.Node), report
}

func readPart(t *testing.T, n *node.Node, name stream.Name, r store.ReadRequest) string {
	t.Helper()
	page, err := n.Read(t.Context(), name, r)
	if err != nil {
		t.Fatal(err)
	}
	data, err := storetest.ReadPage(t.Context(), page)
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

func TestACopiedBackupFillsTheGapsOfADisk(t *testing.T) {
	testtier.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		s, copies, disk := newShared(t), newShared(t), faultfs.New()
		n := beforeRewrite(t, s, disk)
		near, far := 50, 60
		for groupOf(near) != groupOf(0) {
			near++
		}
		for far <= near || groupOf(far) == groupOf(0) {
			far++
		}
		for _, fork := range []int{near, far} {
			from := &stream.Fork{Source: name(0), Requested: tailOf(t, n, 0)}
			if _, err := n.Create(t.Context(), &stream.Command{Name: name(fork), Expiry: stream.Forever(), Fork: from}); err != nil {
				t.Fatal(err)
			}
			add(t, n, fork, " own")
		}
		create(t, n, 46)
		trim(t, n, 46)
		add(t, n, 46, "after the trim")
		backUp(t, n, "b")
		copyBackup(t, s, copies, "b")
		split(t, n, 0, false)
		split(t, n, 1, true)
		closeRewritten(t, n)

		for _, to := range []objstore.Conditional{newShared(t), nil} {
			n, report := recoverFrom(t, copies, disk, restore.Options{To: to})
			if report.Rebuilt == 0 {
				t.Fatal("no object was replaced")
			}
			time.Sleep(time.Hour)
			checkKept(t, n)
			expect(t, n, near, "kept 0 own")
			expect(t, n, far, "kept 0 own")
			info, err := n.Head(t.Context(), name(46))
			if got := readPart(t, n, name(46), store.ReadRequest{From: info.Beginning(), Max: 100}); got != "after the trim" || err != nil {
				t.Errorf("the trimmed stream has %q, %v", got, err)
			}
			closeNode(t, n)
			if to != nil {
				verify(t, to.(shared))
			}
		}
		verify(t, copies)
	})
}

// The bytes after the backup are lost, so the digest proves nothing. The copy is from before a
// restore in place.
func TestOnlyWhatNoObjectHasIsLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, disk, table := newShared(t), faultfs.New(), stream.Name("v1/table")
		n := beforeRewrite(t, s, faultfs.New())
		if _, err := n.Create(t.Context(), &stream.Command{Name: table, ContentType: "application/json", Expiry: stream.Forever(), Data: []byte("1,\n2,\n")}); err != nil {
			t.Fatal(err)
		}
		backUp(t, n, "b")
		closeNode(t, n)
		before := contentsOf(t, s)
		o := restore.Options{Node: s.options(t, disk)}
		if _, err := restore.Restore(t.Context(), s, o); err != nil {
			t.Fatal(err)
		}
		n = open(t, o.Node)
		if _, err := n.Append(t.Context(), &stream.Command{Name: table, ContentType: "application/json", Data: []byte("3,\n")}); err != nil {
			t.Fatal(err)
		}
		closeRewritten(t, n)
		deleteAll(t, s, func(key string) bool { _, cold := coldobject.ParseKey(key); return cold && before[key] == "" })

		n, report := recoverFrom(t, s, disk, restore.Options{To: newShared(t), Partial: true})
		if len(report.Losses) != 1 || !strings.Contains(report.Losses[0].Error(), `"v1/table": 3 bytes from offset 0000000000000006_`) {
			t.Errorf("losses: %v", report.Losses)
		}
		checkKept(t, n)
		if got := readPart(t, n, table, store.ReadRequest{Max: 6}); got != "1,\n2,\n" {
			t.Errorf("%s begins with %q", table, got)
		}
		closeNode(t, n)
	})
}

func TestACopyFromBeforeARollbackGivesNoOtherBytes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bucket, disk, copies := faultfs.New(), faultfs.New(), newShared(t)
		closeNode(t, beforeRewrite(t, on(t, bucket), disk))
		oldBucket, oldDisk := bucket.KillClone(), disk.KillClone()
		n := open(t, on(t, bucket).options(t, disk))
		add(t, n, 0, " before")
		backUp(t, n, "b")
		copyBackup(t, on(t, bucket), copies, "b")
		closeNode(t, n)
		n = open(t, on(t, oldBucket).options(t, oldDisk))
		add(t, n, 0, " after!")
		closeRewritten(t, n)

		to := newShared(t)
		o := restore.Options{Node: to.options(t, faultfs.New()), To: to, Survivors: []restore.Survivor{survivor(t, oldDisk.KillClone())}}
		if _, err := restore.Restore(t.Context(), copies, o); !errors.Is(err, restore.ErrIncomplete) || !strings.Contains(err.Error(), `"v1/s0"`) {
			t.Fatal(err)
		}
		n, report := recoverFrom(t, copies, oldDisk, restore.Options{To: to, Partial: true})
		if len(report.Losses) != 1 {
			t.Errorf("losses: %v", report.Losses)
		}
		expect(t, n, 1, "kept 1")
		closeNode(t, n)
	})
}

// A stream that a salvage freezes before a trim is in the same position as one from an old disk: it
// refers to objects that the cluster has compacted and deleted.
func TestAStateThatMissesATrimLosesOnlyTheTrimmedBytes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, disk := newShared(t), faultfs.New()
		n := beforeRewrite(t, s, disk)
		at := tailOf(t, n, 0)
		add(t, n, 0, " more")
		checkpoint()
		if err := node.NewScrubber(n).Journal(t.Context()); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		old := disk.KillClone()
		c := &stream.Command{Op: stream.OpPublish, Name: name(0), ID: at.Incarnation, Data: []byte("s")}
		c.Snapshot = &stream.Published{At: at.Position, Digest: "d", Size: 1}
		for _, c := range []*stream.Command{c, {Op: stream.OpTrim, Name: c.Name, ID: c.ID, Position: at.Position}} {
			if _, err := n.Change(t.Context(), c); err != nil {
				t.Fatal(err)
			}
		}
		closeRewritten(t, n)

		o := restore.Options{Survivors: []restore.Survivor{survivor(t, old, s)}}
		o.Node, _ = alone(t, faultfs.New())
		if _, err := restore.Restore(t.Context(), nil, o); !errors.Is(err, restore.ErrIncomplete) {
			t.Fatalf("without --partial: %v", err)
		}
		o.Partial = true
		report, err := restore.Restore(t.Context(), nil, o)
		if err != nil {
			t.Fatal(err)
		}
		listed := fmt.Sprint(report.Losses)
		if strings.Count(listed, `"v1/s0"`) != 1 || !strings.Contains(listed, `"v1/s0": 6 bytes from offset 0000000000000000_`) {
			t.Errorf("losses: %s", listed)
		}
		n = open(t, o.Node)
		if got := readPart(t, n, name(0), store.ReadRequest{From: at, Max: 100}); got != " more" {
			t.Errorf("the bytes after the trim point are %q", got)
		}
		closeNode(t, n)
	})
}
