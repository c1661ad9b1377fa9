package cold_test

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold"
	"ursula/core/cold/audit"
	"ursula/core/cold/backup"
	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
	"ursula/core/replication/forward"
	"ursula/core/stream"
)

// rot inverts a byte of an object's first block, and returns the damage.
func (w *world) rot(t *testing.T, key string) cold.Damage {
	t.Helper()
	content, _, err := w.store.Read(t.Context(), key, 1<<20)
	if err != nil {
		t.Fatal(err)
	}
	content[1] ^= 0xff
	if err := w.store.Put(t.Context(), key, content); err != nil {
		t.Fatal(err)
	}
	d, err := cold.Damage{Key: key, Anywhere: true}.Check(t.Context(), w.store)
	if !manifest.IsLost(err) || d.Anywhere || d.Missing() {
		t.Fatalf("the check of a rotten object finds %+v, %v", d, err)
	}
	return d
}

// oneGroup presents a group to a backup.Manager.
type oneGroup struct{ *machineGroup }

func (g oneGroup) Each(ctx context.Context, do func(context.Context, uint32) error) error {
	return do(ctx, 0)
}

func (g oneGroup) Commit(_ context.Context, _ uint32, c *stream.Command) error { return g.do(*c).Err }

func (g oneGroup) Metadata(_ context.Context, _ uint32, prefix string) (all []forward.Entry, _ error) {
	g.view(func(m *stream.Machine) {
		m.EachMetadata(prefix, func(key string, value []byte, version uint64) bool {
			all = append(all, forward.Entry{Key: key, Value: value, Version: version})
			return true
		})
	})
	return all, nil
}

func TestDamageProtectsItsLastGoodCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const other = "bytes of an unrelated stream"
		w := newWorld(t)
		defer func() { w.stop() }()
		w.create("v1/victim", marker)
		w.create("v1/gone", "x")
		pass(time.Minute)
		w.backUp("monday")
		pass(time.Minute)
		good := w.holding(t, marker)[0]
		w.delete("v1/gone")
		w.scrub(t) // moves the victim to a new object
		state := w.group.Freeze()
		bad := coldobject.ID{Object: state.Flushed("v1/victim").Extents[0].Object}.Key()
		state.Release()
		backups := &backup.Manager{Groups: oneGroup{w.group}, Store: w.store}
		if err := backups.CheckDeletion(t.Context(), "monday"); err != nil {
			t.Errorf("without damage: %v", err)
		}

		w.group.do(*cold.DamageNote{Damage: w.rot(t, bad)}.Add())
		w.backUp("tuesday")
		pass(time.Minute)
		if n := w.group.Backups()[1]; n.To == 0 || n.Missing != 1 || n.FirstMissing != bad {
			t.Errorf("a backup that needs %s: %+v", bad, n)
		}
		if err := backups.CheckDeletion(t.Context(), "monday"); !errors.Is(err, audit.ErrLastCopy) {
			t.Errorf("the backup with the good copy: %v", err)
		}
		if err := backups.CheckDeletion(t.Context(), "tuesday"); err != nil {
			t.Errorf("the backup with the damaged copy: %v", err)
		}

		w.dropBackups()
		w.create("v1/other", other)
		pass(time.Minute)
		w.delete("v1/other")
		if r := w.scrub(t)[0]; !r.Held || !slices.Contains(r.Damaged.Names, bad) {
			t.Errorf("the scrub reports %+v", r)
		}
		w.wantObject(t, good, true)
		if left := w.holding(t, other); len(left) > 0 {
			t.Errorf("the damage also keeps %q", left)
		}

		w.delete("v1/victim")
		if r := w.scrub(t)[0]; r.Held {
			t.Errorf("without the stream, the scrub reports %+v", r)
		}
		w.wantObject(t, good, false)
	})
}

// placeOf returns the key of the object with a stream's first bytes.
func (w *world) placeOf(name stream.Name) string {
	g := w.of(name)
	state := g.Freeze()
	defer state.Release()
	return coldobject.Of(g.id, state.Flushed(name).Extents[0].Object).Key()
}

// The child has copied its bytes and returned the shared object, so only the parent can keep that.
func TestDamageOfAChildProtectsTheCopyOfItsParent(t *testing.T) {
	inWorlds(t, []string{"loss accepted", "stream deleted"}, func(t *testing.T, w *world, end string) {
		defer w.beat(t)()
		w.create("v1/victim", marker)
		w.create("v1/gone", "x")
		pass(time.Minute)
		good := w.placeOf("v1/victim")
		w.split(w.group, true)
		pass(time.Minute)
		w.delete("v1/gone")
		w.flusher.Scrub() // moves the victim to an object of the child
		for id, _ := coldobject.ParseKey(good); w.group.Refers(id.Object); {
			pass(100 * time.Millisecond)
		}
		w.wantObject(t, good, true)
		w.of("v1/victim").do(*cold.DamageNote{Damage: w.rot(t, w.placeOf("v1/victim"))}.Add())
		pass(3 * testGrace)
		w.wantObject(t, good, true)
		if r := w.scrub(t)[0]; !r.Held {
			t.Errorf("the parent's scrub reports %+v", r)
		}
		w.wantObject(t, good, true)
		if end == "loss accepted" {
			w.scrubReport(t, w.flusher.ScrubAcceptingLoss())
		} else {
			w.delete("v1/victim")
			w.scrub(t)
		}
		w.wantObject(t, good, false)
	})
}

func TestAParentWaitsForDamageThatItsChildCannotRecord(t *testing.T) {
	inWorlds(t, []string{"loss accepted", "damage gone"}, func(t *testing.T, w *world, end string) {
		defer w.beat(t)()
		w.create("v1/victim", marker)
		w.create("v1/gone", "x")
		pass(time.Minute)
		good := w.placeOf("v1/victim")
		w.split(w.group, true)
		pass(time.Minute)
		w.delete("v1/gone")
		w.flusher.Scrub() // moves the victim to an object of the child
		for id, _ := coldobject.ParseKey(good); w.group.Refers(id.Object); {
			pass(100 * time.Millisecond)
		}
		child := w.of("v1/victim")
		// The child may have further damage, such as that of the victim's object.
		note := cold.DamageNote{Damage: w.rot(t, w.stored(t, "v1/other"))}
		child.unrecorded.Add(note)
		w.wantObject(t, good, true)
		pass(3 * testGrace)
		w.wantObject(t, good, true)
		if end == "loss accepted" {
			w.scrubReport(t, w.flusher.ScrubAcceptingLoss())
		} else {
			child.unrecorded.Remove(note)
			w.scrub(t)
		}
		w.wantObject(t, good, false)
	})
}

// watchedStore calls a function before each read.
type watchedStore struct {
	objstore.Store
	reading atomic.Pointer[func(key string)]
}

func (s *watchedStore) Get(ctx context.Context, key string, dst []byte, offset int64) (int, error) {
	if f := s.reading.Load(); f != nil {
		(*f)(key)
	}
	return s.Store.Get(ctx, key, dst, offset)
}

func TestDamageThatIsListedWhileTheSweeperReadsProtects(t *testing.T) {
	inWorlds(t, []string{"beside other damage"}, func(t *testing.T, w *world, _ string) {
		store := &watchedStore{Store: w.store}
		w.restartOn(t, store)
		w.create("v1/victim", marker)
		w.create("v1/gone", "x")
		pass(time.Minute)
		w.backUp("monday")
		pass(time.Minute)
		good := w.placeOf("v1/victim")
		w.delete("v1/gone")
		w.scrub(t) // moves the victim to a new object
		w.group.do(*cold.DamageNote{Damage: w.rot(t, w.stored(t, "v1/other"))}.Add())
		note := cold.DamageNote{Damage: w.rot(t, w.placeOf("v1/victim"))}
		store.reading.Store(new(func(key string) {
			if key == good && len(w.group.Backups()) == 0 {
				w.group.do(*note.Add())
			}
		}))
		w.dropBackups()
		pass(3 * testGrace)
		w.wantObject(t, good, true)
	})
}

func TestDeletionsWaitForUnrecordedDamage(t *testing.T) {
	inWorlds(t, []string{"of a stream", "of a backup"}, func(t *testing.T, w *world, kind string) {
		note := cold.DamageNote{Damage: w.rot(t, w.stored(t, "v1/victim")), BackupOnly: kind == "of a backup"}
		unrelated := w.stored(t, "v1/gone")
		w.group.unrecorded.Add(note)
		w.delete("v1/gone")
		w.scrub(t)
		w.wantObject(t, unrelated, !note.BackupOnly)
		w.group.unrecorded.Remove(note)
		w.scrub(t)
		w.wantObject(t, unrelated, false)
	})
}

func TestNoCheckpointBuildsOnARottenTable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		defer func() { w.stop() }()
		w.create("v1/a", "a")
		w.create("v1/gone", "x")
		pass(time.Minute)
		w.delete("v1/gone")
		pass(time.Minute)
		tables := w.rootOf(t).Tables
		key := coldobject.ID{Object: tables[len(tables)-1].Blocks[0].Object}.Key()
		w.rot(t, key)
		w.create("v1/b", "b")
		pass(time.Minute)
		if slices.Contains(w.rootOf(t).Keys(), key) {
			t.Errorf("the root still has %s", key)
		}
		w.checkPublished(t)
	})
}

// Nothing lists the damage of an object that only backups need.
func TestARottenBackupIsNoOtherCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		defer func() { w.stop() }()
		places := w.rotAfterTwoBackups(t)
		backups := &backup.Manager{Groups: oneGroup{w.group}, Store: w.store}
		if err := backups.CheckDeletion(t.Context(), "monday"); err != nil {
			t.Errorf("with another good copy: %v", err)
		}
		w.rot(t, places[1])
		if err := backups.CheckDeletion(t.Context(), "monday"); !errors.Is(err, audit.ErrLastCopy) {
			t.Errorf("with another copy that is rotten: %v", err)
		}
	})
}

// rotAfterTwoBackups damages a stream, and returns the keys of its copies in the backups monday and
// tuesday.
func (w *world) rotAfterTwoBackups(t *testing.T) (places []string) {
	w.create("v1/victim", marker)
	w.create("v1/monday", "x")
	w.create("v1/tuesday", "y")
	pass(time.Minute)
	for _, day := range []string{"monday", "tuesday"} {
		w.backUp(day)
		pass(time.Minute)
		places = append(places, w.placeOf("v1/victim"))
		w.delete(stream.Name("v1/" + day))
		w.scrub(t) // moves the victim to a new object
	}
	w.group.do(*cold.DamageNote{Damage: w.rot(t, w.placeOf("v1/victim"))}.Add())
	pass(time.Minute)
	return places
}

func TestTheOnlyBackupStaysForUnreportedRotInTheCurrentState(t *testing.T) {
	for _, rewritten := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t)
			defer func() { w.stop() }()
			w.create("v1/old", marker)
			w.create("v1/gone", "x")
			pass(time.Minute)
			w.backUp("monday")
			pass(time.Minute)
			w.create("v1/new", "bytes that the backup lacks")
			w.create("v1/brief", "y")
			pass(time.Minute)
			victim, want := stream.Name("v1/old"), audit.ErrLastCopy
			if !rewritten {
				victim, want = "v1/new", nil
				w.delete("v1/old")
			}
			w.delete("v1/gone")
			w.delete("v1/brief")
			w.scrub(t) // moves the victim to a new object, apart from the tables
			state := w.group.Freeze()
			bad := coldobject.ID{Object: state.Flushed(victim).Extents[0].Object}.Key()
			state.Release()
			w.rot(t, bad)
			var recorded []cold.DamageNote
			backups := &backup.Manager{Groups: oneGroup{w.group}, Store: w.store, Kick: func() {}}
			backups.Record = func(_ context.Context, notes []cold.DamageNote) error { recorded = notes; return nil }
			if err := backups.DeleteUnlessLastCopy(t.Context(), "monday"); !errors.Is(err, want) || len(recorded) != 1 || recorded[0].Key != bad {
				t.Errorf("rot in %s: %v, want %v; %+v is recorded", victim, err, want, recorded)
			}
		})
	}
}

// slowCommits lets all callers finish their reads before one of them commits.
type slowCommits struct{ oneGroup }

func (g slowCommits) Commit(ctx context.Context, group uint32, c *stream.Command) error {
	time.Sleep(time.Minute)
	return g.oneGroup.Commit(ctx, group, c)
}

func TestTwoDeletionsDoNotCountOnEachOthersCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		defer func() { w.stop() }()
		w.rotAfterTwoBackups(t)
		results := make(chan error)
		for _, day := range []string{"monday", "tuesday"} {
			node := &backup.Manager{Groups: slowCommits{oneGroup{w.group}}, Store: w.store, Kick: func() {}}
			go func() { results <- node.DeleteUnlessLastCopy(t.Context(), day) }()
			time.Sleep(time.Second)
		}
		if first, second := <-results, <-results; first != nil || !errors.Is(second, audit.ErrLastCopy) {
			t.Errorf("the deletions returned %v and %v, want success and a refusal", first, second)
		}
	})
}

// throttledStore refuses the reads of one object at once, and delays all others.
type throttledStore struct {
	objstore.Store
	refused atomic.Value // the object's key
}

func (s *throttledStore) Get(ctx context.Context, key string, dst []byte, offset int64) (int, error) {
	if s.refused.Load() == key {
		return 0, objstore.ErrUnavailable
	}
	time.Sleep(time.Millisecond)
	return s.Store.Get(ctx, key, dst, offset)
}

func TestAFailedReadOfOneTableHidesNoDamageOfAnother(t *testing.T) {
	inWorlds(t, []string{"older is rotten", "newer is rotten"}, func(t *testing.T, w *world, which string) {
		store := &throttledStore{Store: w.store}
		w.restartOn(t, store)
		w.create("v1/a", "a")
		pass(time.Minute)
		var keys []string
		for _, name := range []stream.Name{"v1/b", "v1/c"} {
			w.create(name, "") // so that the object has only a table
			pass(time.Minute)
			tables := w.rootOf(t).Tables
			keys = append(keys, coldobject.ID{Object: tables[len(tables)-1].Blocks[0].Object}.Key())
		}
		if which == "newer is rotten" {
			slices.Reverse(keys)
		}
		w.rot(t, keys[0])
		store.refused.Store(keys[1])
		w.create("v1/d", "d")
		pass(time.Minute)
		if slices.Contains(w.rootOf(t).Keys(), keys[0]) {
			t.Fatalf("the root still has the rotten table in %s", keys[0])
		}
		w.checkPublished(t)
	})
}
