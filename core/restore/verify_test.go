package restore_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold/coldobject"
	"ursula/core/cold/deletion"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
	"ursula/core/restore"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/stream"
	"ursula/integration/lib/testtier"
)

// scratch makes a verification keep nearly all entries in files.
func scratch(t *testing.T) restore.Scratch {
	t.Helper()
	disk := faultfs.New()
	if err := disk.MkdirAll("tmp"); err != nil {
		t.Fatal(err)
	}
	return restore.Scratch{FS: disk, Dir: "tmp", Batch: 4}
}

// verify wants a store without faults, and returns what else is known of it.
func verify(t *testing.T, s shared) *restore.Findings {
	t.Helper()
	f, err := restore.VerifyWith(t.Context(), s, scratch(t))
	if err != nil || f.Summary() != nil || f.Objects == 0 {
		t.Fatalf("%v; %+v", err, f)
	}
	return f
}

// A store is whole beside its nodes, with backups and forks, and when its nodes are gone.
func TestAWholeStoreIsVerified(t *testing.T) {
	testtier.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		s, copies := newShared(t), newShared(t)
		n := open(t, s.options(t, faultfs.New()))
		fill(t, n)
		fork := &stream.Command{Name: "v1/fork", Expiry: stream.Forever(), Fork: &stream.Fork{Source: name(3)}}
		if _, err := n.Create(t.Context(), fork); err != nil {
			t.Fatal(err)
		}
		backUp(t, n, "b")
		for i := range 20 {
			if err := n.Delete(t.Context(), name(i)); err != nil {
				t.Fatal(err)
			}
			time.Sleep(5 * time.Minute)
			verify(t, s)
		}
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
		if _, err := restore.CopyBackup(t.Context(), s, copies, "b"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(24 * time.Hour)
		if f := verify(t, copies); len(f.Groups) != 0 || len(f.Backups) != 1 {
			t.Errorf("copies of backups: %+v", f)
		}
	})
}

// A group that cannot be read may still have the sources of forks, so those are not called lost.
func TestForksOfAnUnreadableGroupAreNotLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShared(t)
		n := open(t, s.options(t, faultfs.New()))
		fill(t, n)
		for i := range 20 {
			fork := &stream.Command{Name: name(i) + "-fork", Expiry: stream.Forever(), Fork: &stream.Fork{Source: name(i)}}
			if _, err := n.Create(t.Context(), fork); err != nil {
				t.Fatal(err)
			}
		}
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
		root, err := manifest.ReadRoot(t.Context(), s, 1)
		if err != nil {
			t.Fatal(err)
		}
		for _, key := range root.Keys() {
			if err := s.Delete(t.Context(), key); err != nil {
				t.Fatal(err)
			}
		}
		f, err := restore.VerifyWith(t.Context(), s, scratch(t))
		if err != nil || len(f.Lost) > 0 || !strings.Contains(errors.Join(f.Damage...).Error(), "group 1, whose streams could not be checked") {
			t.Errorf("%v; %+v", err, f)
		}
	})
}

// Each kind of damage is found, and where it is.
func TestDamageIsFound(t *testing.T) {
	testtier.Large(t)
	synctest.Test(t, func(t *testing.T) {
		s := newShared(t)
		n := open(t, s.options(t, faultfs.New()))
		fill(t, n)
		time.Sleep(3 * time.Hour)
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
		time.Sleep(24 * time.Hour)
		verify(t, s)
		key := coldobject.ID{Group: 1, Object: firstObject(t, s)}.Key()
		whole, _, err := s.Read(t.Context(), key, 1<<20)
		if err != nil {
			t.Fatal(err)
		}
		flipped := append([]byte(nil), whole...)
		flipped[len(flipped)/2] ^= 1
		for _, damage := range []struct {
			do   func() error
			want string
		}{
			{func() error { return s.Put(t.Context(), key, flipped) }, key},
			{func() error { return s.Delete(t.Context(), key) }, key},
			{func() error { return s.Put(t.Context(), "g00001/0000000000000001.cold", whole) }, "g00001/0000000000000001.cold"},
		} {
			if err := damage.do(); err != nil {
				t.Fatal(err)
			}
			f, err := restore.VerifyWith(t.Context(), s, scratch(t))
			if err != nil || f.Summary() == nil {
				t.Fatalf("nothing found: %v", err)
			}
			if said := errors.Join(f.Damage...).Error(); !strings.Contains(said, damage.want) {
				t.Errorf("no %s in: %s", damage.want, said)
			}
			if unneeded := errors.Is(errors.Join(f.Damage...), restore.ErrUnneeded); unneeded != (damage.want != key) {
				t.Errorf("%s counts as unneeded: %v", damage.want, unneeded)
			}
			if err := errors.Join(s.Put(t.Context(), key, whole), s.Delete(t.Context(), "g00001/0000000000000001.cold")); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := restore.Verify(t.Context(), newShared(t)); !errors.Is(err, restore.ErrNoStore) {
			t.Errorf("an empty bucket: %v", err)
		}
	})
}

// An object that nothing needs is named once its leader should have deleted it.
func TestAnObjectThatNobodyKnows(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShared(t)
		n := open(t, s.options(t, faultfs.New()))
		fill(t, n)
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
		id := coldobject.ID{Group: 1, Object: 7}
		o, err := coldobject.Build(nil, id, []coldobject.Range{{Name: "v1/x", ID: 1, To: 1, Parts: [][]byte{{'x'}}, Ends: []uint64{1}}})
		if err != nil {
			t.Fatal(err)
		}
		var b objstore.Store = s
		if err := b.Put(t.Context(), id.Key(), o.Parts...); err != nil {
			t.Fatal(err)
		}
		if f := verify(t, s); f.Pending == 0 {
			t.Errorf("soon after a change: %+v", f)
		}
		time.Sleep(5 * time.Hour)
		if f, err := restore.Verify(t.Context(), s); err != nil || len(f.Unknown) != 1 || f.Unknown[0] != id.Key() {
			t.Errorf("hours later: %+v, %v", f, err)
		}
	})
}

// A node that ends between the first object of a group and the first root that names it leaves an
// object that is no fault. The next leader deletes it.
func TestAnObjectBeforeTheFirstCheckpoint(t *testing.T) {
	testtier.Slow(t)
	testtier.Large(t)
	synctest.Test(t, func(t *testing.T) {
		s, disk := newShared(t), faultfs.New()
		n := open(t, s.options(t, disk))
		synctest.Wait() // the roots are claimed
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
		root, err := manifest.ReadRoot(t.Context(), s, 1)
		if err != nil || root.Cut != 0 {
			t.Fatalf("the group has a checkpoint: %+v, %v", root, err)
		}
		id := coldobject.ID{Group: 1, Object: root.Term << stream.ObjectTermShift}
		o, err := coldobject.Build(nil, id, []coldobject.Range{{Name: "v1/x", ID: 1, To: 1, Parts: [][]byte{{'x'}}, Ends: []uint64{1}}})
		if err != nil {
			t.Fatal(err)
		}
		if err := s.Put(t.Context(), id.Key(), o.Parts...); err != nil {
			t.Fatal(err)
		}
		if f := verify(t, s); f.Pending != 1 {
			t.Errorf("without nodes: %+v", f)
		}
		n = open(t, s.options(t, disk))
		time.Sleep(4 * time.Hour)
		if _, err := s.Stat(t.Context(), id.Key()); !errors.Is(err, objstore.ErrNotFound) {
			t.Errorf("the next leader leaves the object: %v", err)
		}
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
	})
}

// Nodes flush objects before the next checkpoint. However old the last one is, they are needed.
func TestObjectsBeforeTheNextCheckpoint(t *testing.T) {
	testtier.Slow(t)
	testtier.Large(t)
	synctest.Test(t, func(t *testing.T) {
		s := newShared(t)
		o := s.options(t, faultfs.New())
		o.CheckpointEvery = 5 * time.Minute
		n := open(t, o)
		fill(t, n)
		time.Sleep(10 * time.Hour)
		for i := range 20 {
			add(t, n, i, strings.Repeat("x", 20000))
		}
		synctest.Wait()
		if f := verify(t, s); f.Pending == 0 {
			t.Errorf("nothing was flushed: %+v", f)
		}
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
	})
}

// interrupted is a bucket in which something happens before an object is read whose key has a
// certain end.
type interrupted struct {
	shared
	before string
	do     func()
}

func (b interrupted) look(key string) {
	if strings.HasSuffix(key, b.before) {
		b.do()
	}
}

func (b interrupted) Read(ctx context.Context, key string, limit int64) ([]byte, objstore.Version, error) {
	b.look(key)
	return b.shared.Read(ctx, key, limit)
}

func (b interrupted) Stat(ctx context.Context, key string) (objstore.Object, error) {
	b.look(key)
	return b.shared.Stat(ctx, key)
}

// A group splits while a store is verified. The new group's objects are no fault, and all groups
// together have all streams.
func TestAGroupSplitsDuringAVerification(t *testing.T) {
	for _, before := range []string{"g00002/root.json", ".cold"} {
		synctest.Test(t, func(t *testing.T) {
			s := newShared(t)
			n := open(t, s.options(t, faultfs.New()))
			fill(t, n)
			time.Sleep(time.Minute)
			split := func() {
				if _, err := n.Splitter().Split(t.Context(), 2, false); err != nil {
					t.Fatal(err)
				}
				time.Sleep(time.Minute)
				for i := range 30 {
					add(t, n, i, strings.Repeat("x", 20000))
				}
				time.Sleep(time.Minute)
			}
			f, err := restore.Verify(t.Context(), interrupted{s, before, once(split)})
			if err != nil || f.Summary() != nil {
				t.Errorf("split before %s is read: %v; %+v", before, err, f)
			}
			if err := n.Close(); err != nil {
				t.Fatal(err)
			}
		})
	}
}

// A store that a cluster has only begun to use holds no damage, and cannot be restored either.
func TestAStoreWithoutCheckpointsIsNotWhole(t *testing.T) {
	s, id := newShared(t), manifest.StoreIdentity{Store: "s", Epoch: 1, Groups: 3}
	lineage := func() manifest.Lineage { return manifest.Lineage{{}, {Term: 1, ID: "l", First: 1, Last: 1}} }
	_, claimed := manifest.NewWriter(s, id, 0).WithLineage(lineage).Claim(t.Context(), 1)
	_, byRelease02 := manifest.NewWriter(s, id, 1).Claim(t.Context(), 1)
	if err := errors.Join(manifest.Claim(t.Context(), s, id), claimed, byRelease02); err != nil {
		t.Fatal(err)
	}
	f, err := restore.Verify(t.Context(), s)
	if err != nil || !slices.Equal(f.Unsaved, []uint32{0, 2}) || f.Damage != nil {
		t.Errorf("%+v, %v", f, err)
	}
}

// A store that has lost the root of group 0 is not taken for a copy of backups, which has no
// current state to check.
func TestAMissingRootIsFoundBesideABackup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShared(t)
		n := open(t, s.options(t, faultfs.New()))
		fill(t, n)
		backUp(t, n, "b")
		time.Sleep(manifest.HeartbeatEvery)
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
		for object, err := range s.List(t.Context(), "g") { // until no root is left
			if err != nil {
				t.Fatal(err)
			}
			if _, ok := manifest.ParseRootKey(object.Key); !ok {
				continue
			}
			if err := s.Delete(t.Context(), object.Key); err != nil {
				t.Fatal(err)
			}
			f, err := restore.Verify(t.Context(), s)
			if err != nil || len(f.Damage) != 1 || !strings.Contains(f.Damage[0].Error(), "g00000/root.json") {
				t.Errorf("without %s: %v; %+v", object.Key, err, f)
			}
		}
	})
}

// A backup without one of its parts cannot be restored. That is normal only until the groups have
// noted it as complete.
func TestALostPartOfABackupIsFound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, copies := newShared(t), newShared(t)
		n := open(t, s.options(t, faultfs.New()))
		fill(t, n)
		for _, name := range []string{"b", "whole"} {
			backUp(t, n, name)
			copyBackup(t, s, copies, name)
		}
		time.Sleep(time.Minute) // until the checkpoints have the notes
		closeNode(t, n)
		id := manifest.BackupID{Name: "b", Request: "r-b"}
		part, err := manifest.ReadBackup(t.Context(), s, id, 0)
		if err != nil {
			t.Fatal(err)
		}
		if err := manifest.WriteBackup(t.Context(), s, manifest.BackupID{Name: "begun", Request: "r"}, part); err != nil {
			t.Fatal(err)
		}
		for kind, store := range map[string]shared{"the cluster's store": s, "a copy": copies} {
			verify(t, store)
			if err := deletion.BackupPart(t.Context(), store, id, 1); err != nil {
				t.Fatal(err)
			}
			f, err := restore.Verify(t.Context(), store)
			if err != nil || len(f.Damage) != 1 || !strings.HasPrefix(f.Damage[0].Error(), "backup b:") || len(f.Backups) != 1 {
				t.Errorf("%s: %v; %+v", kind, err, f)
			}
		}
		if f, err := restore.Verify(t.Context(), s); err != nil || len(f.Unfinished) != 1 || f.Unfinished[0].Name != "begun" {
			t.Errorf("the backup that no checkpoint notes: %v; %+v", err, f)
		}
	})
}

// The ranges of an object are looked up in pages of 128.
func TestAnObjectWithManyRangesIsVerified(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShared(t)
		o := s.options(t, faultfs.New())
		o.Groups, o.Watermarks.Flush, o.Watermarks.Evict = 1, 1<<20, 2<<20
		n := open(t, o)
		defer closeNode(t, n)
		for i := range 300 {
			create(t, n, i)
		}
		checkpoint()
		if f := verify(t, s); f.Groups[0].Streams != 300 {
			t.Errorf("found %+v", f)
		}
	})
}
