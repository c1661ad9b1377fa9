package coldstore

import (
	"fmt"
	"testing"

	"ursula/core/storage/vfs/faultfs"
)

func TestKeptStoresAreRememberedUntilTheyReturn(t *testing.T) {
	for _, purging := range []bool{false, true} {
		disk, a := faultfs.New(), Kept{Description{URL: "dir:/a"}, purging}
		use(t, history(t, disk), "dir:/a")
		if err := history(t, disk).Keep(a); err == nil {
			t.Error("the present store is kept")
		}
		use(t, history(t, disk), "dir:/b")
		if err := history(t, disk).Keep(a); err != nil {
			t.Fatal(err)
		}
		h := history(t, disk)
		if kept := h.Kept(); len(kept) != 1 || kept[0] != a || !h.Knows(a.URL) || len(h.Former()) != 1 {
			t.Errorf("kept %v, former %v", kept, h.Former())
		}
		// Only after a purge can deletions still be in flight.
		if _, returned := h.Before(a.Description, noon); returned.IsZero() == purging {
			t.Errorf("purging %v: returned at %v", purging, returned)
		}
		if use(t, h, a.URL); len(history(t, disk).Kept()) > 0 {
			t.Error("the present store can be purged")
		}
	}
}

func TestKeptStoresAreLimited(t *testing.T) {
	h := history(t, faultfs.New())
	for i := range maxKept + 2 {
		before := h.Present()
		use(t, h, fmt.Sprint("dir:/", i))
		if err := h.Keep(Kept{Description: before}); err != nil {
			t.Fatal(err)
		}
	}
	if kept := h.Kept(); len(kept) != maxKept || kept[0].URL != fmt.Sprint("dir:/", maxKept) {
		t.Errorf("kept %v", kept)
	}
}
