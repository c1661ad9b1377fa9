package cold_test

import (
	"testing"
	"time"

	"ursula/core/cold/coldobject"
	"ursula/integration/lib/testtier"
)

// outdateCopy moves a stream of the last group to a new object. It returns the key of the old one,
// and a function that takes the store back to a copy with only that object, and without the group's
// root.
func (w *world) outdateCopy(t *testing.T, split bool) (key string, goBack func()) {
	w.create("v1/a", marker)
	w.create("v1/b", "other")
	pass(time.Minute)
	key = w.holding(t, marker)[0]
	if split {
		w.split(w.group, true)
		pass(time.Minute)
	}
	rollBack := w.snapshotStore(t)
	w.delete("v1/b")
	w.scrubReport(t, w.flusher.Scrub())
	pass(3 * testGrace)
	w.wantObject(t, key, false)
	return key, func() {
		rollBack()
		w.takeAway(t, coldobject.Prefix(w.of("v1/a").id)+"root.json")
	}
}

// restartOnOutdatedCopy restarts the flusher on the copy of outdateCopy, with a former store that
// is down.
func (w *world) restartOnOutdatedCopy(t *testing.T, split bool) (string, *emptyFormer) {
	key, goBack := w.outdateCopy(t, split)
	w.stop()
	goBack()
	store := &emptyFormer{Store: w.store}
	store.down.Store(true)
	w.succeed()
	w.restartOn(t, store)
	pass(3 * testGrace)
	return key, store
}

// The command times out while a former store is silent. That store later answers, but lacks the
// object.
func TestGateAcceptsNoLossForAnAbandonedScrub(t *testing.T) {
	testtier.Large(t)
	inWorlds(t, []string{"own bytes", "child's bytes", "plain scrub follows"}, func(t *testing.T, w *world, variant string) {
		defer w.beat(t)()
		key, store := w.restartOnOutdatedCopy(t, variant == "child's bytes")
		ticket := w.flusher.ScrubAcceptingLoss()
		pass(30 * time.Second)
		if r := w.flusher.Scrubbed(ticket)[0]; r.Done {
			t.Fatalf("the scrub does not wait for the former store: %+v", r)
		}
		pass(5 * time.Minute) // nobody polls
		w.wantObject(t, key, true)
		if variant == "plain scrub follows" {
			w.flusher.Scrub()
		}
		store.down.Store(false)
		w.flusher.Retry()
		pass(3 * testGrace)
		w.wantObject(t, key, true)
		w.scrubReport(t, w.flusher.ScrubAcceptingLoss())
		w.wantObject(t, key, false)
	})
}

// A follower checks nothing, so it does not see the object come back.
func TestGateForgetsAnAcceptedLossWithItsTerm(t *testing.T) {
	inWorlds(t, []string{"lost again"}, func(t *testing.T, w *world, _ string) {
		key, goBack := w.outdateCopy(t, false)
		state := w.group.Freeze()
		putBack := w.takeAway(t, coldobject.Of(0, state.Objects()[0]).Key())
		state.Release()
		w.scrubReport(t, w.flusher.ScrubAcceptingLoss())
		w.group.succeed(false)
		w.flusher.Kick()
		pass(testGrace)
		putBack()
		pass(3 * testGrace)
		goBack()
		w.group.succeed(true)
		w.flusher.Kick()
		pass(3 * testGrace)
		w.wantObject(t, key, true)
		if s := w.flusher.Stats(); s.Missing != 1 {
			t.Errorf("%+v", s)
		}
	})
}

// A plain scrub hangs, and the operator starts and interrupts one that accepts losses. The first
// command keeps polling.
func TestGateAcceptsNoLossForAnEarlierScrub(t *testing.T) {
	testtier.Large(t)
	inWorlds(t, []string{"own bytes", "child's bytes"}, func(t *testing.T, w *world, variant string) {
		defer w.beat(t)()
		key, store := w.restartOnOutdatedCopy(t, variant == "child's bytes")
		plain := w.flusher.Scrub()
		poll := func(ticket uint64) {
			for range 10 {
				pass(30 * time.Second)
				w.flusher.Scrubbed(ticket)
			}
		}
		poll(plain)
		accepting := w.flusher.ScrubAcceptingLoss()
		poll(accepting)
		poll(plain)
		store.down.Store(false)
		w.flusher.Retry()
		w.scrubReport(t, plain)
		pass(3 * testGrace)
		w.wantObject(t, key, true)
	})
}
