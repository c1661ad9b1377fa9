package objstore_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/objstore"
	"ursula/core/objstore/dirstore"
	"ursula/core/storage/vfs/faultfs"
)

// careless is a store that ignores whether there is an object.
type careless struct{ objstore.Conditional }

func (c careless) Create(ctx context.Context, key string, parts ...[]byte) (objstore.Version, error) {
	return "", c.Put(ctx, key, parts...)
}

// forgetful is a store that ignores the version of what is to be replaced.
type forgetful struct{ objstore.Conditional }

func (f forgetful) Replace(ctx context.Context, key string, _ objstore.Version, parts ...[]byte) (objstore.Version, error) {
	return "", f.Put(ctx, key, parts...)
}

func TestCheckConditions(t *testing.T) {
	honest, err := dirstore.Open(dirstore.Options{FS: faultfs.New(), Dir: "store"})
	if err != nil {
		t.Fatal(err)
	}
	defer honest.Close()
	for _, row := range []struct {
		store objstore.Conditional
		want  error
	}{{honest, nil}, {careless{honest}, objstore.ErrUnconditional}, {forgetful{honest}, objstore.ErrUnconditional}} {
		if err := objstore.CheckConditions(t.Context(), row.store); !errors.Is(err, row.want) {
			t.Errorf("%T: %v", row.store, err)
		}
	}
	for object, err := range honest.List(t.Context(), "") {
		t.Errorf("the check leaves %v, %v", object, err)
	}
}

// faulty is a store that fails some of its calls, by their number. A write takes effect first.
type faulty struct {
	objstore.Conditional
	calls           atomic.Int32
	fails           func(call int32) bool
	falseNotFound   bool // only reads fail
	ignoresACreator bool // only a creation fails, by ignoring its condition
}

func (f *faulty) answer(err error) error {
	if !f.falseNotFound && !f.ignoresACreator && f.fails(f.calls.Add(1)) {
		return objstore.ErrUnavailable
	}
	return err
}

func (f *faulty) Create(ctx context.Context, key string, parts ...[]byte) (objstore.Version, error) {
	if f.ignoresACreator && f.fails(f.calls.Add(1)) {
		return careless{f.Conditional}.Create(ctx, key, parts...)
	}
	v, err := f.Conditional.Create(ctx, key, parts...)
	return v, f.answer(err)
}

func (f *faulty) Replace(ctx context.Context, key string, old objstore.Version, parts ...[]byte) (objstore.Version, error) {
	v, err := f.Conditional.Replace(ctx, key, old, parts...)
	return v, f.answer(err)
}

func (f *faulty) ReadAged(ctx context.Context, key string, limit int64) ([]byte, objstore.Version, time.Duration, error) {
	if f.falseNotFound && f.fails(f.calls.Add(1)) {
		return nil, "", 0, objstore.ErrNotFound
	}
	content, v, age, err := f.Conditional.ReadAged(ctx, key, limit)
	return content, v, age, f.answer(err)
}

func (f *faulty) Delete(ctx context.Context, key string) error {
	if err := f.answer(nil); err != nil {
		return err
	}
	return f.Conditional.Delete(ctx, key)
}

func TestOneFaultFailsACheckOnlyIfItIsAViolation(t *testing.T) {
	only := func(n int32) func(int32) bool { return func(call int32) bool { return call == n } }
	always := func(int32) bool { return true }
	check := func(f *faulty, want error) {
		synctest.Test(t, func(t *testing.T) {
			honest, err := dirstore.Open(dirstore.Options{FS: faultfs.New(), Dir: "store"})
			if err != nil {
				t.Fatal(err)
			}
			defer honest.Close()
			f.Conditional = honest
			if err := objstore.CheckConditions(t.Context(), f); !errors.Is(err, want) {
				t.Errorf("after %d calls: %v, want %v", f.calls.Load(), err, want)
			}
			for object, err := range honest.List(t.Context(), "") {
				if !errors.Is(want, objstore.ErrUnavailable) {
					t.Errorf("the check leaves %v, %v", object, err)
				}
			}
		})
	}
	for call := range int32(21) { // all of an undisturbed check
		check(&faulty{fails: only(call + 1)}, nil)
	}
	check(&faulty{fails: only(1), falseNotFound: true}, nil)
	check(&faulty{fails: only(2), falseNotFound: true}, nil)
	check(&faulty{fails: always, falseNotFound: true}, objstore.ErrIncompatible)
	check(&faulty{fails: always}, objstore.ErrUnavailable)
	check(&faulty{fails: only(9), ignoresACreator: true}, objstore.ErrUnconditional)
}
