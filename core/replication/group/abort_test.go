package group_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/replication/group"
)

func TestProposalsGiveUpOnAStalledLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGate()
		b := group.NewBatcher(g.submit)
		// The second command is only queued.
		for i, patience := range []time.Duration{11 * time.Second, time.Second} {
			began := time.Now()
			if _, err := b.Propose(t.Context(), numbered("p", i)); !errors.Is(err, group.ErrUnknownOutcome) || time.Since(began) != patience {
				t.Errorf("proposal %d: %v after %v", i, err, time.Since(began))
			}
			synctest.Wait()
		}
		close(g.open)
		synctest.Wait()
		if r, err := b.Propose(t.Context(), numbered("p", 2)); err != nil || r.Next.Position != 2 {
			t.Errorf("after the stall: %+v, %v", r, err)
		}
		if got := fmt.Sprint(g.entries); got != "[[p/0] [p/2]]" {
			t.Errorf("entries: %s", got)
		}
	})
}

// One proposal is in flight when the batcher gives up on it, and another is queued when its
// proposer does.
func TestALaterProposalIsABarrierForAbandonedOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGate()
		b := group.NewBatcher(g.submit)
		b.Limit(1)
		canceled, cancel := context.WithCancel(t.Context())
		cancel()
		for i, ctx := range []context.Context{t.Context(), canceled} {
			if _, err := b.Propose(ctx, numbered("p", i)); !errors.Is(err, group.ErrUnknownOutcome) {
				t.Fatalf("proposal %d: %v", i, err)
			}
			synctest.Wait()
		}
		barrier := make(chan error, 1)
		go func() {
			_, err := b.Propose(t.Context(), numbered("p", 2))
			barrier <- err
		}()
		synctest.Wait()
		if len(barrier) > 0 {
			t.Fatal("the barrier has overtaken the entry in flight")
		}
		close(g.open)
		if err := <-barrier; err != nil || fmt.Sprint(g.entries) != "[[p/0] [p/1] [p/2]]" {
			t.Errorf("entries: %v, %v", g.entries, err)
		}
	})
}

// The log is busy all the time, and takes 8 s for each entry.
func TestASlowLogIsNotStalled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGate()
		b := group.NewBatcher(g.submit)
		b.Limit(1)
		outcomes := make(chan error, 5)
		for i := range cap(outcomes) {
			go func() {
				_, err := b.Propose(t.Context(), numbered("p", i))
				outcomes <- err
			}()
		}
		for range cap(outcomes) {
			time.Sleep(8 * time.Second)
			g.open <- nil
			if err := <-outcomes; err != nil {
				t.Error(err)
			}
		}
	})
}
