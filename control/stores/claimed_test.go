package stores

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/objstore"
	"ursula/core/objstore/dirstore"
	"ursula/core/objstore/objstoretest"
	"ursula/core/storage/vfs/faultfs"
)

// reading notes that a read was told ahead.
type reading struct {
	objstore.Copies
	called bool
}

func (r *reading) ReadAhead(bool) objstore.ReadAhead {
	r.called = true
	return nil
}

// TestOnlyTheOwnerReadsAhead also wants nobody to wait for that.
func TestOnlyTheOwnerReadsAhead(t *testing.T) {
	var of reading
	b := newClaimedStore(&of)
	b.ReadAhead(false)
	if of.called {
		t.Error("a store that may be others' is read ahead")
	}
	b.resolve(true)
	b.ReadAhead(false)
	if !of.called {
		t.Error("nothing is read ahead")
	}
}

func openClaimed(t *testing.T) (*claimedStore, objstore.Store) {
	t.Helper()
	b, err := dirstore.Open(dirstore.Options{FS: faultfs.New(), Dir: "objects"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(b.Close)
	return newClaimedStore(b), b
}

func TestClaimedStoreAcceptance(t *testing.T) {
	objstoretest.Run(t, func(t *testing.T) objstore.Store {
		b, _ := openClaimed(t)
		b.resolve(true)
		return b
	})
}

// calls are all that a store can be asked, about the object a.x.
func calls(ctx context.Context, b objstore.Store) map[string]error {
	_, stat := b.Stat(ctx, "a.x")
	_, get := b.Get(ctx, "a.x", make([]byte, 1), 0)
	errs := map[string]error{"stat": stat, "get": get, "put": b.Put(ctx, "b.x"), "delete": b.Delete(ctx, "a.x")}
	for _, err := range b.List(ctx, "") {
		errs["list"] = err
	}
	return errs
}

func TestNothingReachesAStoreOfOthers(t *testing.T) {
	b, of := openClaimed(t)
	if err := of.Put(t.Context(), "a.x", []byte("theirs")); err != nil {
		t.Fatal(err)
	}
	b.resolve(false)
	errs := calls(t.Context(), b)
	for call, err := range errs {
		if !errors.Is(err, objstore.ErrUnavailable) {
			t.Errorf("%s: %v", call, err)
		}
	}
	_, stays := of.Stat(t.Context(), "a.x")
	if _, err := of.Stat(t.Context(), "b.x"); len(errs) != 5 || stays != nil || !errors.Is(err, objstore.ErrNotFound) {
		t.Errorf("%d calls failed; theirs: %v, ours: %v", len(errs), stays, err)
	}
	b.resolve(true)
	if _, err := b.Stat(t.Context(), "a.x"); err != nil {
		t.Errorf("after the answer has changed: %v", err)
	}
}

func TestCallsWaitForTheFirstAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, _ := openClaimed(t)
		done := false
		go func() {
			if err := b.Put(t.Context(), "a.x"); err != nil {
				t.Error(err)
			}
			done = true
		}()
		time.Sleep(time.Minute)
		synctest.Wait()
		if done {
			t.Error("a call does not wait")
		}
		b.resolve(true)
		synctest.Wait()
		if !done {
			t.Error("a call waits after the answer")
		}
	})
}
