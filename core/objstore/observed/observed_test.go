package observed_test

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"testing"
	"time"

	"ursula/core/base/trace/tracetest"
	"ursula/core/objstore"
	"ursula/core/objstore/dirstore"
	"ursula/core/objstore/objstoretest"
	"ursula/core/objstore/observed"
	"ursula/core/storage/vfs/faultfs"
)

func open(t *testing.T, o observed.Options) (*observed.Conditional, *faultfs.FS) {
	t.Helper()
	disk := faultfs.New()
	b, err := dirstore.Open(dirstore.Options{FS: disk, Dir: "objects"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(b.Close)
	return observed.NewConditional(b, o), disk
}

func TestAcceptance(t *testing.T) {
	for _, breaker := range []bool{false, true} {
		t.Run(fmt.Sprint("breaker=", breaker), func(t *testing.T) {
			open := func(t *testing.T) objstore.Conditional {
				b, _ := open(t, observed.Options{Tracer: new(tracetest.Recorder), Breaker: breaker})
				return b
			}
			objstoretest.Run(t, func(t *testing.T) objstore.Store { return open(t) })
			objstoretest.RunConditional(t, open)
		})
	}
}

func TestCallsAreCountedAndTraced(t *testing.T) {
	var r tracetest.Recorder
	called := map[string]int{}
	b, disk := open(t, observed.Options{Tracer: &r, Called: func(op observed.Operation, took time.Duration, done bool) {
		if took < 0 {
			t.Errorf("%s took %v", op, took)
		}
		called[fmt.Sprint(op, " ", done)]++
	}})
	ctx, _ := r.Request(t.Context(), "")
	if err := b.Put(ctx, "g1/a.x", []byte("one"), []byte("two")); err != nil {
		t.Fatal(err)
	}
	if n, _ := b.Get(ctx, "g1/a.x", make([]byte, 10), 2); n != 4 {
		t.Errorf("Get returns %d bytes", n)
	}
	if _, err := b.Stat(t.Context(), "g1/b.x"); !errors.Is(err, objstore.ErrNotFound) {
		t.Errorf("Stat of nothing: %v", err)
	}
	for range b.List(ctx, "g1/") {
	}
	full := errors.New("full")
	disk.Inject(faultfs.Rule{Op: faultfs.OpRemove, Err: full})
	if err := b.Delete(ctx, "g1/a.x"); !errors.Is(err, full) {
		t.Errorf("Delete: %v", err)
	}
	v, err := b.Create(ctx, "a.x", []byte("12"))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := b.Create(ctx, "a.x"); !errors.Is(err, objstore.ErrConflict) {
		t.Errorf("created twice: %v", err)
	}
	if _, err := b.Replace(ctx, "a.x", v, []byte("123")); err != nil {
		t.Error(err)
	}
	if _, _, err := b.Read(ctx, "a.x", 10); err != nil {
		t.Error(err)
	}
	want := observed.Stats{
		observed.Get: {Count: 2, Bytes: 7}, observed.Stat: {Count: 1}, observed.Put: {Count: 4, Bytes: 11},
		observed.Delete: {Count: 1, Failures: 1}, observed.List: {Count: 1},
	}
	if got := b.Stats(); got != want {
		t.Errorf("counted %+v, want %+v", got, want)
	}
	const calls = `request ...
  object/put
  object/get
  object/list
  object/delete
  object/put
  object/put
  object/put
  object/get
`
	if got := r.Tree(); got != calls {
		t.Errorf("traced:\n%swant:\n%s", got, calls)
	}
	if want := map[string]int{"get true": 2, "stat true": 1, "put true": 4, "delete false": 1, "list true": 1}; !maps.Equal(called, want) {
		t.Errorf("told of %v, want %v", called, want)
	}
}

func TestDollars(t *testing.T) {
	s := observed.Stats{
		observed.Get: {Count: 1_000_000}, observed.Stat: {Count: 500_000}, observed.Put: {Count: 100_000},
		observed.Delete: {Count: 7_000_000}, observed.List: {Count: 20_000},
	}
	if got := s.Dollars(); math.Abs(got-(0.4+0.2+0.5+0.1)) > 1e-9 {
		t.Errorf("$%v", got)
	}
}
