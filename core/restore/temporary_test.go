package restore_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/objstore"
	"ursula/core/restore"
	"ursula/core/storage/vfs/faultfs"
	"ursula/integration/lib/testtier"
)

// errDropped is a dropped connection as the network reports it, without the help of
// objstore.Unavailable.
var errDropped = fmt.Errorf("connection closed: %w", io.EOF)

// flaky is a store of which one call fails. A listing counts as a call for each object.
type flaky struct {
	shared
	left *atomic.Int64 // calls until the failure
}

func (f flaky) fails() bool { return f.left.Add(-1) == -1 }

func (f flaky) Get(ctx context.Context, key string, dst []byte, offset int64) (int, error) {
	if f.fails() {
		n, _ := f.shared.Get(ctx, key, dst[:len(dst)/2], offset)
		return n, errDropped
	}
	return f.shared.Get(ctx, key, dst, offset)
}

func (f flaky) Stat(ctx context.Context, key string) (objstore.Object, error) {
	if f.fails() {
		return objstore.Object{}, errDropped
	}
	return f.shared.Stat(ctx, key)
}

func (f flaky) Read(ctx context.Context, key string, limit int64) ([]byte, objstore.Version, error) {
	if f.fails() {
		return nil, "", errDropped
	}
	return f.shared.Read(ctx, key, limit)
}

func (f flaky) ReadAged(ctx context.Context, key string, limit int64) ([]byte, objstore.Version, time.Duration, error) {
	if f.fails() {
		return nil, "", 0, errDropped
	}
	return f.shared.ReadAged(ctx, key, limit)
}

func (f flaky) Put(ctx context.Context, key string, parts ...[]byte) error {
	if f.fails() {
		return errDropped
	}
	return f.shared.Put(ctx, key, parts...)
}

func (f flaky) List(ctx context.Context, prefix string) iter.Seq2[objstore.Object, error] {
	return func(yield func(objstore.Object, error) bool) {
		for object, err := range f.shared.List(ctx, prefix) {
			if f.fails() {
				object, err = objstore.Object{}, errDropped
			}
			if !yield(object, err) || err != nil {
				return
			}
		}
	}
}

// outcome summarizes a report in what a temporary error must not change.
func outcome(r *restore.Report, err error) (string, error) {
	if err != nil {
		return "", err
	}
	return fmt.Sprint(r.Groups, r.Losses, r.Lost, r.Detached, r.TakesOver, r.Kept), nil
}

func findings(f *restore.Findings, err error) (string, error) { return fmt.Sprintf("%+v", f), err }

// A command that meets a temporary error at any call either stops with that error, and can be
// repeated, or has the result that it has without the error. That holds with --partial too.
func TestATemporaryErrorIsNoDamage(t *testing.T) {
	testtier.Slow(t)
	partial := func(t *testing.T, from, to flaky, o restore.Options) (string, error) {
		o.Node, o.Partial = to.options(t, faultfs.New()), true
		return outcome(restore.Restore(t.Context(), from, o))
	}
	for command, run := range map[string]func(t *testing.T, store, other flaky) (string, error){
		"restore": func(t *testing.T, store, _ flaky) (string, error) { return partial(t, store, store, restore.Options{}) },
		"restore a backup elsewhere": func(t *testing.T, store, other flaky) (string, error) {
			return partial(t, store, other, restore.Options{Backup: "b", To: other})
		},
		"verify": func(t *testing.T, store, _ flaky) (string, error) {
			return findings(restore.VerifyWith(t.Context(), store, scratch(t)))
		},
		"list backups": func(t *testing.T, store, _ flaky) (string, error) {
			all, err := restore.ListBackups(t.Context(), store)
			return fmt.Sprint(all), err
		},
		"copy a backup": func(t *testing.T, store, other flaky) (string, error) {
			if _, err := restore.CopyBackup(t.Context(), store, other, "b"); err != nil {
				return "", err
			}
			return findings(restore.Verify(t.Context(), other.shared))
		},
	} {
		t.Run(command, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d := filled(t)
				time.Sleep(time.Minute) // the heartbeat is old
				atEachCall(t, func(left *atomic.Int64) func() (string, error) {
					store, other := flaky{on(t, d.store.KillClone()), left}, flaky{newShared(t), left}
					return func() (string, error) { return run(t, store, other) }
				})
			})
		})
	}
}

// atEachCall runs a command on new inputs once for each call that it makes, and has that call fail.
func atEachCall(t *testing.T, prepare func(left *atomic.Int64) func() (string, error)) {
	t.Helper()
	var left atomic.Int64
	left.Store(-1)
	want, err := prepare(&left)()
	calls := -1 - left.Load()
	if err != nil || calls == 0 {
		t.Fatalf("without a failure: %d calls, %v", calls, err)
	}
	for call := int64(0); call < calls; call += int64(testtier.Stride()) {
		run := prepare(&left)
		left.Store(call)
		got, err := run()
		if err != nil {
			if !strings.Contains(err.Error(), errDropped.Error()) || errors.Is(err, restore.ErrIncomplete) {
				t.Errorf("call %d of %d: %v", call, calls, err)
			}
			got, err = run()
		}
		if err != nil || got != want {
			t.Errorf("call %d of %d: %v\n got %s\nwant %s", call, calls, err, got, want)
		}
	}
}

// A recovery takes neither a store that does not answer for an empty one, nor a failure for a sign
// of whose the store is.
func TestATemporaryErrorIsNoLossOfARecovery(t *testing.T) {
	testtier.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		former, disk := faultfs.New(), faultfs.New()
		n := open(t, on(t, former).options(t, disk))
		fill(t, n)
		time.Sleep(time.Minute)
		closeNode(t, n)
		n = open(t, on(t, former).options(t, disk)) // its snapshots have no flushed bytes
		for i := range 30 {
			add(t, n, i, strings.Repeat("x", 20000))
		}
		checkpoint()
		closeNode(t, n)
		emptied := faultfs.New() // and filled again by a recovery that was interrupted
		recovery := func(from objstore.Conditional, objects objstore.Store) (*restore.Plan, error) {
			survivors := []restore.Survivor{survivor(t, disk.KillClone(), objects)}
			return restore.Prepare(t.Context(), from, restore.Options{Node: newShared(t).options(t, faultfs.New()), Survivors: survivors, Partial: true})
		}
		p, err := recovery(on(t, emptied), on(t, former))
		if err == nil {
			defer p.Close()
			_, err = p.Execute(t.Context())
		}
		if err != nil {
			t.Fatal(err)
		}
		deleteAll(t, on(t, emptied), func(key string) bool { return strings.HasSuffix(key, ".cold") })
		atEachCall(t, func(left *atomic.Int64) func() (string, error) {
			return func() (string, error) {
				p, err := recovery(flaky{on(t, emptied), left}, flaky{on(t, former), left})
				if err != nil {
					return "", err
				}
				defer p.Close()
				return outcome(&p.Report, nil)
			}
		})
	})
}

// A verification whose own files fail has found nothing.
func TestAFailureOfScratchFilesIsNoDamage(t *testing.T) {
	testtier.Large(t)
	synctest.Test(t, func(t *testing.T) {
		s := on(t, filled(t).store)
		for _, op := range []faultfs.Op{faultfs.OpCreate, faultfs.OpWrite, faultfs.OpRead} {
			failures := 0
			for nth := 1; nth < 500; nth += 1 + nth/4 {
				files := scratch(t)
				files.FS.(*faultfs.FS).Inject(faultfs.Rule{Op: op, Nth: nth, Err: syscall.EIO})
				switch f, err := restore.VerifyWith(t.Context(), s, files); {
				case errors.Is(err, syscall.EIO):
					failures++
				case err != nil || f.Summary() != nil:
					t.Errorf("%s %d: %v, %+v", op, nth, err, f)
				}
			}
			if failures == 0 {
				t.Errorf("no %s has failed", op)
			}
		}
	})
}

// A restore that runs out of descriptors as it begins the directory can be repeated there.
func TestARestoreIsRepeatedAfterAShortage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := filled(t)
		s := on(t, d.store)
		o := restore.Options{Node: s.options(t, d.node)}
		d.node.Inject(faultfs.Rule{Op: faultfs.OpWrite, Match: "INCOMPLETE", Nth: 1, Err: syscall.EMFILE})
		if _, err := restore.Restore(t.Context(), s, o); !errors.Is(err, syscall.EMFILE) {
			t.Fatal(err)
		}
		if _, err := restore.Restore(t.Context(), s, o); err != nil {
			t.Fatal(err)
		}
		checkAndClose(t, open(t, o.Node))
	})
}
