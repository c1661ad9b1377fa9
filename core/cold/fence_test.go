package cold_test

import (
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/stream"
	"ursula/integration/lib/testtier"
)

// An object whose commit was lost stays unknown to the state, and its leader may lead for months.
func TestAnOrphanOfThePresentTermLeaves(t *testing.T) {
	testtier.Large(t)
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		defer func() { w.stop() }()
		w.group.recommit(func(*stream.Command) (bool, error) { return false, errPerhaps })
		w.create("v1/a", marker)
		pass(time.Minute)
		w.delete("v1/a")
		orphans := w.holding(t, marker)
		if len(orphans) == 0 {
			t.Fatal("no commit was lost")
		}
		content, _, err := w.store.Read(t.Context(), orphans[0], 1<<20)
		if err != nil {
			t.Fatal(err)
		}
		w.group.recommit(nil)
		pass(2 * time.Hour)
		if left := w.holding(t, marker); len(left) > 0 {
			t.Errorf("after the fence that settles the commit, deleted bytes are in %q", left)
		}
		// Simulate a delayed copy of the request.
		if err := w.store.Put(t.Context(), orphans[0], content); err != nil {
			t.Fatal(err)
		}
		pass(2 * time.Hour)
		if len(w.holding(t, marker)) == 0 {
			t.Fatal("there is no orphan")
		}
		pass(24 * time.Hour)
		if left := w.holding(t, marker); len(left) > 0 {
			t.Errorf("deleted bytes are in %q", left)
		}
	})
}
