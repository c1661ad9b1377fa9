package moving_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ursula/control/stores/moving"
	"ursula/core/cold"
	"ursula/core/objstore"
	"ursula/core/storage/vfs/faultfs"
)

var objects = []string{"g1/a.cold", "g1/b.cold", "g2/a.cold"}

func TestEverythingMoves(t *testing.T) {
	o := options(t, faultfs.New())
	put(t, o.Former, append(objects, "g1/root.json", "identity.json", "notes.txt")...)
	put(t, o.Current, "g2/b.cold", "identity.json")
	b := moving.New(o)
	if !b.Run(t.Context(), state{}) {
		t.Fatal("the move did not end")
	}
	if got, want := keys(t, o.Current), "g1/a.cold g1/b.cold g2/a.cold g2/b.cold identity.json"; got != want {
		t.Errorf("the new store has %s, want %s", got, want)
	}
	if s := b.Stats(); s != (moving.Stats{Moved: 3, Done: true}) {
		t.Errorf("stats are %+v", s)
	}
}

func TestSomeObjectsGoFirst(t *testing.T) {
	o := options(t, faultfs.New())
	put(t, o.Former, objects...)
	o.First = func(key string) bool { return key > "g2/" }
	order := ""
	moving.New(hook(o, func() {
		if now := keys(t, o.Current); len(now) == len(objects[0]) {
			order = now
		}
	})).Run(t.Context(), state{})
	if order != "g2/a.cold" {
		t.Errorf("%q moved first", order)
	}
}

// TestReadsGoOnDuringAMove reads every object before and after each call to a store.
func TestReadsGoOnDuringAMove(t *testing.T) {
	for _, formerFirst := range []bool{true, false} {
		o := options(t, faultfs.New())
		o.FormerFirst = formerFirst
		put(t, o.Former, objects...)
		var reader *moving.Store
		calls := 0
		reader = moving.New(hook(o, func() {
			calls++
			if err := missing(reader, objects...); err != nil {
				t.Fatalf("call %d: %v", calls, err)
			}
		}))
		reader.Run(t.Context(), state{})
		if calls < 20 {
			t.Errorf("only %d calls were seen", calls)
		}
	}
}

// The former store loses an object at each step of a move. That is no deletion, so a copy that has
// arrived stays.
func TestTheOnlyCopyIsNotTakenBack(t *testing.T) {
	for step, more := 1, true; more; step++ {
		o := options(t, faultfs.New())
		put(t, o.Former, objects[0])
		calls, arrived := 0, false
		moving.New(hook(o, func() {
			arrived = arrived || missing(o.Current, objects[0]) == nil
			calls++
			if calls == step {
				if err := o.Former.Delete(t.Context(), objects[0]); err != nil {
					t.Fatal(err)
				}
			}
		})).Run(t.Context(), state{})
		more = calls >= step
		if err := missing(o.Current, objects[0]); arrived && err != nil {
			t.Errorf("lost at step %d: %v", step, err)
		}
	}
}

// TestCrashAtEveryStep cuts the power, and kills the process, after each operation of a
// move. The next process reads everything and finishes the move.
func TestCrashAtEveryStep(t *testing.T) {
	disk := faultfs.New()
	o := options(t, disk)
	put(t, o.Former, objects...)
	steps := 0
	disk.Observe(func(op faultfs.Op, name string) {
		steps++
		when := fmt.Sprintf("step %d (%s %s)", steps, op, name)
		goOn(t, when+", killed", disk.KillClone())
		for seed := range uint64(4) {
			goOn(t, when, disk.CrashClone(rand.New(rand.NewPCG(seed, uint64(steps)))))
		}
	})
	moving.New(o).Run(t.Context(), state{})
	if steps < 15 {
		t.Fatalf("only %d steps were seen", steps)
	}
}

func goOn(t *testing.T, when string, disk *faultfs.FS) {
	t.Helper()
	o := options(t, disk)
	b := moving.New(o)
	if err := missing(b, objects...); err != nil {
		t.Fatalf("%s: %v", when, err)
	}
	b.Run(t.Context(), state{})
	if err := errors.Join(missing(o.Current, objects...), missing(o.Former, objects...)); err != nil {
		t.Fatalf("%s: after the move: %v", when, err)
	}
}

// TestFailingStores has one of the stores fail from some call on, for an hour.
func TestFailingStores(t *testing.T) {
	for _, former := range []bool{true, false} {
		for step := range 10 {
			synctest.Test(t, func(t *testing.T) {
				o := options(t, faultfs.New())
				put(t, o.Former, objects...)
				calls, healed := 0, new(atomic.Bool)
				fail := func() error {
					calls++
					if calls > step && !healed.Load() {
						return objstore.ErrUnavailable
					}
					return nil
				}
				failing := o
				if former {
					failing.Former = hooked{o.Former, fail}
				} else {
					failing.Current = hooked{o.Current, fail}
				}
				b, over := moving.New(failing), false
				go func() { over = b.Run(t.Context(), state{}) }()
				anHour()
				if err := missing(moving.New(o), objects...); err != nil || over {
					t.Errorf("former %v fails from call %d on: %v, over: %v", former, step, err, over)
				}
				healed.Store(true)
				anHour()
				if err := missing(o.Current, objects...); err != nil || !over {
					t.Errorf("former %v failed from call %d on: %v, over: %v", former, step, err, over)
				}
			})
		}
	}
}

// anHour lets everything happen that happens within an hour.
func anHour() {
	time.Sleep(time.Hour)
	synctest.Wait()
}

// forgetful takes objects and has none of them.
type forgetful struct{ objstore.Store }

func (forgetful) Put(context.Context, string, ...[]byte) error { return nil }

func TestNothingIsHiddenThatDidNotArrive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, stop := context.WithCancel(t.Context())
		o := options(t, faultfs.New())
		put(t, o.Former, objects...)
		o.Current = forgetful{o.Current}
		b := moving.New(o)
		go b.Run(ctx, state{})
		anHour()
		if err := missing(b, objects...); err != nil {
			t.Error(err)
		}
		stop()
	})
}

func TestDamagedObjectStays(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := options(t, faultfs.New())
		put(t, o.Former, objects...)
		if err := o.Former.Put(t.Context(), "g1/b.cold", []byte("something else")); err != nil {
			t.Fatal(err)
		}
		b, over := moving.New(o), false
		go func() { over = b.Run(t.Context(), state{}) }()
		anHour()
		if got := keys(t, o.Current); got != "g1/a.cold g2/a.cold" || b.Stats().Left != 1 || over {
			t.Errorf("%s moved, over: %v", got, over)
		}
		put(t, o.Former, "g1/b.cold") // from a backup
		anHour()
		if err := missing(o.Current, objects...); err != nil || !over {
			t.Errorf("after the repair: %v, over: %v", err, over)
		}
	})
}

// badCache is a store behind a cache whose copies are damaged.
type badCache struct{ objstore.Store }

func (c badCache) Get(ctx context.Context, key string, dst []byte, offset int64) (int, error) {
	n, err := c.Store.Get(ctx, key, dst, offset)
	if n > 0 && !objstore.IsReadOnce(ctx) {
		dst[0] ^= 1
	}
	return n, err
}

func TestADamagedCopyDoesNotHoldUpAMove(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := options(t, faultfs.New())
		put(t, o.Former, objects...)
		o.Former = badCache{o.Former}
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		if over, err := moving.New(o).Run(ctx, state{}), missing(o.Current, objects...); !over || err != nil {
			t.Errorf("over: %v, %v", over, err)
		}
	})
}

// flipsOnce is a store whose first response is damaged.
type flipsOnce struct {
	objstore.Store
	flipped *atomic.Bool
}

func (s flipsOnce) Get(ctx context.Context, key string, dst []byte, offset int64) (int, error) {
	n, err := s.Store.Get(ctx, key, dst, offset)
	if n > 0 && !s.flipped.Swap(true) {
		dst[0] ^= 1
	}
	return n, err
}

func TestADamagedResponseDoesNotBecomeTheBackup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const part = "backups/monday/r/g00001.json"
		o := options(t, faultfs.New())
		put(t, o.Former, part)
		o.Former, o.BackupPrefixes = flipsOnce{o.Former, new(atomic.Bool)}, []string{"backups/"}
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		if over, err := moving.New(o).Run(ctx, state{}), missing(o.Current, part); !over || err != nil {
			t.Errorf("over: %v, the backup: %v", over, err)
		}
	})
}

// TestDeletionFromBefore turns a move round. A deletion of the process before arrives late.
func TestDeletionFromBefore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := options(t, faultfs.New())
		o.StartDelay = 15 * time.Minute
		put(t, o.Former, objects...)
		put(t, o.Current, objects...)
		b := moving.New(o)
		go b.Run(t.Context(), state{objects})
		time.Sleep(10 * time.Minute)
		if err := o.Current.Delete(t.Context(), objects[1]); err != nil {
			t.Fatal(err)
		}
		anHour()
		if err := missing(o.Current, objects...); err != nil {
			t.Error(err)
		}
	})
}

// TestOneStoreUnderTwoNames must lose nothing.
func TestOneStoreUnderTwoNames(t *testing.T) {
	disk := faultfs.New()
	o := options(t, disk)
	o.Current = open(t, disk, "old")
	put(t, o.Former, objects...)
	if !moving.New(o).Run(t.Context(), state{objects}) {
		t.Error("the move did not end")
	}
	if err := missing(o.Current, objects...); err != nil {
		t.Error(err)
	}
}

// TestOldStoreThatIsNotMounted begins with an empty directory in the place of the old store.
func TestOldStoreThatIsNotMounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := options(t, faultfs.New())
		put(t, o.Current, objects[0])
		b, over := moving.New(o), false
		go func() { over = b.Run(t.Context(), state{objects}) }()
		anHour()
		if over {
			t.Error("the move is over although objects are missing")
		}
		put(t, o.Former, objects[1:]...)
		anHour()
		if err := missing(o.Current, objects...); err != nil || !over {
			t.Errorf("with the old store: %v, over: %v", err, over)
		}
	})
}

func TestOtherObjectOfTheSameNameStays(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, stop := context.WithCancel(t.Context())
		o := options(t, faultfs.New())
		put(t, o.Former, objects...)
		if err := o.Current.Put(ctx, "g1/b.cold", []byte("of another cluster")); err != nil {
			t.Fatal(err)
		}
		b := moving.New(o)
		go b.Run(ctx, state{})
		anHour()
		if object, _ := o.Current.Stat(ctx, "g1/b.cold"); object.Size != 18 || b.Stats().Left != 1 {
			t.Errorf("the new store has %+v, and the stats are %+v", object, b.Stats())
		}
		stop()
	})
}

func TestStoreWithBackupsLosesNothing(t *testing.T) {
	o := options(t, faultfs.New())
	backup := []string{"private/g1/m.cold", "backups/monday/r/g00001.json"}
	put(t, o.Former, append(backup, objects...)...)
	o.Moves = func(key string) bool { return strings.HasPrefix(key, "g") && strings.HasSuffix(key, ".cold") }
	o.BackupPrefixes = []string{"private/", "backups/"}
	b := moving.New(o)
	if err := b.Delete(t.Context(), "g2/a.cold"); err != nil {
		t.Fatal(err)
	}
	if got := keys(t, b); got != "" {
		t.Errorf("%s is listed, and cannot be deleted", got)
	}
	if !b.Run(t.Context(), state{}) {
		t.Fatal("the move did not end")
	}
	for _, store := range []objstore.Store{o.Former, o.Current} {
		if err := errors.Join(missing(store, objects...), missing(store, backup...)); err != nil {
			t.Error(err)
		}
	}
}

// A backup that is deleted does not come back from the former store, which it kept whole.
func TestABackupIsDeletedDuringAMove(t *testing.T) {
	o := options(t, faultfs.New())
	put(t, o.Former, append([]string{"backups/monday/r/g00001.json"}, objects...)...)
	o.BackupPrefixes = []string{"backups/"}
	b := moving.New(o)
	if err := b.Delete(t.Context(), "backups/monday/r/g00001.json"); err != nil {
		t.Fatal(err)
	}
	if !b.Run(t.Context(), state{}) {
		t.Error("the move did not end")
	}
	if err := missing(o.Current, "backups/monday/r/g00001.json"); err == nil {
		t.Error("the backup is back")
	}
}

// Another process deletes a backup at each step of a move, in the current store only. Step 0 is
// before the move, when no copy of the backup may appear at all.
func TestABackupIsDeletedElsewhere(t *testing.T) {
	const gone, kept = "backups/monday/r/g00001.json", "backups/tuesday/r/g00001.json"
	for step, more := 0, true; more; step++ {
		o := options(t, faultfs.New())
		put(t, o.Former, gone, kept)
		present, call := o.Current, 0
		o.BackupPrefixes = []string{"backups/"}
		o.Deleted = func(_ context.Context, key string) (bool, error) { return key == gone && call >= step, nil }
		b := moving.New(hook(o, func() {
			call++
			if call == step {
				if err := present.Delete(t.Context(), gone); err != nil {
					t.Error(err)
				}
			}
			if step == 0 && missing(present, gone) == nil {
				t.Error("the deleted backup was copied")
			}
		}))
		if !b.Run(t.Context(), state{}) {
			t.Fatal("the move did not end")
		}
		more = call >= step
		if more && keys(t, present) != kept {
			t.Errorf("deleted at step %d: the present store has %s, want %s", step, keys(t, present), kept)
		}
	}
}

func TestBackupsAreCopiedWhenNobodyUsesTheFormerStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const part = "backups/monday/r/g00001.json"
		o, released := options(t, faultfs.New()), new(atomic.Bool)
		put(t, o.Former, part)
		o.BackupPrefixes, o.Needed = []string{"backups/"}, func() bool { return !released.Load() }
		go moving.New(o).Run(t.Context(), state{})
		anHour()
		if got := keys(t, o.Current); got != "" {
			t.Errorf("%s was copied while others use the former store", got)
		}
		released.Store(true)
		anHour()
		if err := missing(o.Current, part); err != nil {
			t.Error(err)
		}
	})
}

// Another node flushes to the former store at each step of a move, and then leaves that store.
func TestTheLastObjectsOfOthersMove(t *testing.T) {
	const late = "g3/late.cold"
	for _, had := range [][]string{{}, {"g1/a.cold"}, {"g1/a.cold", "backups/monday/r/g00001.json"}} {
		for step := 1; step <= 20; step++ {
			synctest.Test(t, func(t *testing.T) {
				o := options(t, faultfs.New())
				put(t, o.Former, had...)
				former, calls := o.Former, 0
				o.Needed = func() bool { return calls < step }
				over := moving.New(hook(o, func() {
					calls++
					if calls == step {
						put(t, former, late)
					}
				})).Run(t.Context(), state{})
				if err := missing(o.Current, late); !over || err != nil {
					t.Errorf("with %v, at step %d: over: %v, %v", had, step, over, err)
				}
			})
		}
	}
}

// While it is unknown whether a backup is deleted, the move neither removes it nor ends.
func TestABackupStaysInDoubt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const part = "backups/monday/r/g00001.json"
		o := options(t, faultfs.New())
		put(t, o.Current, part)
		o.BackupPrefixes = []string{"backups/"}
		o.Deleted = func(context.Context, string) (bool, error) { return true, errors.New("no leader") }
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		if over, err := moving.New(o).Run(ctx, state{}), missing(o.Current, part); over || err != nil {
			t.Errorf("over: %v, the backup: %v", over, err)
		}
	})
}

func TestNothingIsRemovedThatOthersNeed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := options(t, faultfs.New())
		put(t, o.Former, objects...)
		released, over := new(atomic.Bool), false
		o.Needed = func() bool { return !released.Load() }
		b := moving.New(o)
		go func() { over = b.Run(t.Context(), state{}) }()
		anHour()
		if err := b.Delete(t.Context(), objects[0]); err != nil {
			t.Error(err)
		}
		if err := errors.Join(missing(o.Former, objects...), missing(o.Current, objects[1:]...)); err != nil || over {
			t.Errorf("while others need the old store: %v, over: %v", err, over)
		}
		released.Store(true)
		anHour()
		if !over {
			t.Error("the move did not end")
		}
	})
}

// full is a store that takes no further object.
type full struct{ objstore.Store }

func (full) Put(context.Context, string, ...[]byte) error { return objstore.ErrUnavailable }

// Nothing frees space in a former store, and its lack may be the reason for the move.
func TestObjectsLeaveAFullStore(t *testing.T) {
	for former, same := range map[string]bool{"old": false, "new": true} {
		synctest.Test(t, func(t *testing.T) {
			disk := faultfs.New()
			o, from := options(t, disk), open(t, disk, former)
			put(t, from, objects...)
			o.Former = full{from}
			ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
			defer cancel()
			b := moving.New(o)
			over := b.Run(ctx, state{objects})
			if got := keys(t, o.Current); !over || b.Stats().Same != same || got != strings.Join(objects, " ") {
				t.Errorf("from %s: %+v, and the present store has %q", former, b.Stats(), got)
			}
		})
	}
}

func TestAMoveEndsSoonAfterTheLastMemberHasLeftTheStore(t *testing.T) {
	for wait := 10 * time.Minute; wait < 20*time.Minute; wait += time.Minute {
		synctest.Test(t, func(t *testing.T) {
			o, left := options(t, faultfs.New()), time.Now().Add(wait)
			put(t, o.Former, objects...)
			o.Needed = func() bool { return time.Now().Before(left) }
			if over := moving.New(o).Run(t.Context(), state{}); !over || time.Since(left) > time.Minute {
				t.Errorf("over: %v, after %v", over, time.Since(left))
			}
		})
	}
}

func TestAMoveReportsDamage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const key = "g1/b.cold"
		o := options(t, faultfs.New())
		put(t, o.Former, objects...)
		if err := o.Former.Put(t.Context(), key, []byte("something else")); err != nil {
			t.Fatal(err)
		}
		reported := make(map[cold.Damage]bool)
		o.Report = func(d cold.Damage) { reported[d] = true }
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		moving.New(o).Run(ctx, state{})
		if len(reported) != 1 || !reported[cold.Damage{Key: key, Anywhere: true}] {
			t.Errorf("reported: %+v", reported)
		}

		put(t, o.Former, key)
		clear(reported)
		ctx, cancel = context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		moving.New(o).Run(ctx, state{[]string{key, "g1/lost.cold"}})
		if len(reported) != 1 || !reported[cold.Damage{Key: "g1/lost.cold"}] {
			t.Errorf("with an object in neither store, reported: %+v", reported)
		}
	})
}
