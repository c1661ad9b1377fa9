package moving_test

import (
	"errors"
	"testing"

	"ursula/control/stores/moving"
	"ursula/core/objstore"
	"ursula/core/objstore/objstoretest"
	"ursula/core/storage/vfs/faultfs"
	"ursula/integration/lib/testtier"
)

const _ = testtier.SlowPackage

func TestAcceptance(t *testing.T) {
	for name, formerFirst := range map[string]bool{"FormerFirst": true, "PresentFirst": false} {
		t.Run(name, func(t *testing.T) {
			objstoretest.Run(t, func(t *testing.T) objstore.Store {
				o := options(t, faultfs.New())
				o.FormerFirst = formerFirst
				return moving.New(o)
			})
		})
	}
}

func TestAcceptanceOfWhatLiesInTheFormerStore(t *testing.T) {
	objstoretest.Run(t, func(t *testing.T) objstore.Store {
		o := options(t, faultfs.New())
		return divided{moving.New(o), o.Former}
	})
}

func TestListHasBothStoresInOrder(t *testing.T) {
	o := options(t, faultfs.New())
	put(t, o.Former, "g1/a.cold", "g1/c.cold", "g1/d.cold", "g3/z.cold")
	put(t, o.Current, "g1/b.cold", "g1/c.cold", "g2/a.cold")
	const want = "g1/a.cold g1/b.cold g1/c.cold g1/d.cold g2/a.cold g3/z.cold"
	if got := keys(t, moving.New(o)); got != want {
		t.Errorf("listed %s, want %s", got, want)
	}
}

// TestErrorIsNotMissing fails one store, which may have the object.
func TestErrorIsNotMissing(t *testing.T) {
	fail := func() error { return objstore.ErrUnavailable }
	for _, formerFirst := range []bool{true, false} {
		o := options(t, faultfs.New())
		o.FormerFirst = formerFirst
		one, other := o, o
		one.Former, other.Current = hooked{o.Former, fail}, hooked{o.Current, fail}
		for _, o := range []moving.Options{one, other} {
			if _, err := moving.New(o).Stat(t.Context(), "g1/a.cold"); !errors.Is(err, objstore.ErrUnavailable) {
				t.Errorf("former first %v: %v", formerFirst, err)
			}
		}
	}
}

// TestReadThatIsOvertaken moves everything between two looks of one read.
func TestReadThatIsOvertaken(t *testing.T) {
	for _, formerFirst := range []bool{true, false} {
		for step := range 8 {
			o := options(t, faultfs.New())
			o.FormerFirst = formerFirst
			put(t, o.Former, "g1/a.cold")
			var reader *moving.Store
			call := 0
			reader = moving.New(hook(o, func() {
				call++
				if call == step {
					reader.Run(t.Context(), state{})
				}
			}))
			if err := missing(reader, "g1/a.cold"); err != nil {
				t.Errorf("former first %v, moved at step %d: %v", formerFirst, step, err)
			}
		}
	}
}

// A former store may be lost for good. Deleted bytes must still leave the current one.
func TestDeletionsGoOnWhileTheFormerStoreFails(t *testing.T) {
	o := options(t, faultfs.New())
	o.Former = hooked{o.Former, func() error { return objstore.ErrUnavailable }}
	b := moving.New(o)
	put(t, b, "g1/a.cold", "g1/b.cold")
	if err := b.Delete(t.Context(), "g1/a.cold"); err != nil {
		t.Error(err)
	}
	if got := keys(t, b); got != "g1/b.cold" {
		t.Errorf("a scan for orphans finds %s", got)
	}
	var err error
	for _, err = range b.List(objstore.ListAll(t.Context()), "") {
	}
	if !errors.Is(err, objstore.ErrUnavailable) {
		t.Errorf("a listing of all objects ends with %v", err)
	}
}
