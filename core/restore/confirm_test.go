package restore_test

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"ursula/core/cold/manifest"
	"ursula/core/objstore"
	"ursula/core/restore"
	"ursula/core/storage/vfs/faultfs"
)

// once is sync.OnceFunc for a function that sleeps in virtual time, which stands still while
// anybody waits for a mutex.
func once(do func()) func() {
	var begun atomic.Bool
	done := make(chan struct{})
	return func() {
		if begun.CompareAndSwap(false, true) {
			defer close(done)
			do()
			return
		}
		<-done
	}
}

// getHook calls do before each read of a table or object.
type getHook struct {
	shared
	do func()
}

func (s getHook) Get(ctx context.Context, key string, dst []byte, offset int64) (int, error) {
	s.do()
	return s.shared.Get(ctx, key, dst, offset)
}

// outlasting runs a test with a pause before the tables are read, and with one before the objects
// are.
func outlasting(t *testing.T, test func(t *testing.T, s shared, paused func(during func()) shared)) {
	for before, hook := range map[string]func(shared, func()) objstore.Conditional{
		"tables":  func(s shared, do func()) objstore.Conditional { return getHook{s, do} },
		"objects": func(s shared, do func()) objstore.Conditional { return interrupted{s, ".cold", do} },
	} {
		t.Run(before, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newShared(t)
				test(t, s, func(during func()) shared { return shared{hook(s, once(during))} })
			})
		})
	}
}

func TestALongVerificationNamesOnlyRealLosses(t *testing.T) {
	outlasting(t, func(t *testing.T, s shared, paused func(func()) shared) {
		n := beforeRewrite(t, s, faultfs.New())
		defer closeNode(t, n)
		verify(t, paused(func() { rewrite(t, n) }))

		victim := strings.Repeat("VICTIM", 20)
		add(t, n, 5, victim)
		checkpoint()
		key, _ := objectWith(t, s, victim)
		deleteAll(t, s, func(k string) bool { return k == key })
		f, err := restore.Verify(t.Context(), paused(func() { create(t, n, 50); checkpoint() }))
		if err != nil || len(f.Damage) != 2 || !strings.Contains(f.Damage[0].Error(), key) {
			t.Errorf("without %s: %+v, %v", key, f, err)
		}
	})
}

func TestALongRestoreContinuesWithTheCurrentRoots(t *testing.T) {
	for _, partial := range []bool{false, true} {
		outlasting(t, func(t *testing.T, s shared, paused func(func()) shared) {
			old := beforeRewrite(t, s, faultfs.New())
			defer closeNode(t, old)
			n := restored(t, paused(func() { rewrite(t, old) }), restore.Options{To: newShared(t), Partial: partial})
			defer closeNode(t, n)
			checkpoint()
			checkKept(t, n)
		})
	}
}

func TestABackupThatIsDeletedMeanwhileIsNotDamaged(t *testing.T) {
	for _, command := range []string{"verify", "copy", "restore"} {
		outlasting(t, func(t *testing.T, s shared, paused func(func()) shared) {
			n := beforeRewrite(t, s, faultfs.New())
			defer closeNode(t, n)
			backUp(t, n, "b")
			checkpoint()
			to, from := newShared(t), paused(func() {
				if err := n.Cold().Backups.DeleteBackup(t.Context(), "b"); err != nil {
					t.Error(err)
				}
				checkpoint()
				rewrite(t, n)
			})
			var err error
			switch command {
			case "verify":
				verify(t, from)
				return
			case "copy":
				_, err = restore.CopyBackup(t.Context(), from, to, "b")
			case "restore":
				_, err = restore.Restore(t.Context(), from, restore.Options{Node: to.options(t, faultfs.New()), To: to, Backup: "b", Partial: true})
			}
			if !errors.Is(err, manifest.ErrNoBackup) {
				t.Errorf("%s: %v", command, err)
			}
		})
	}
}
