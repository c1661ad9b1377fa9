package subscription_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/stream"
	"ursula/core/subscription/wake"
)

func TestAnUnclaimedWakeOutlivesItsEvent(t *testing.T) {
	recreate := func(w *world) {
		w.streams.Delete("wake/pool")
		w.streams.Create("wake/pool")
	}
	for name, c := range map[string]struct {
		lose   func(*world)
		events int
	}{
		"recreated": {recreate, 1},
		"recreated later": {func(w *world) {
			w.streams.Delete("wake/pool")
			w.wantFailure(wake.WakeStreamMissing)
			time.Sleep(time.Hour)
			w.streams.Create("wake/pool")
		}, 1},
		"recreated without a report": {func(w *world) {
			w.deaf = true
			recreate(w)
			time.Sleep(time.Minute)
		}, 1},
		"trimmed": {func(w *world) {
			w.streams.Change("wake/pool", func(info *stream.Info) { info.First = info.Tail })
			time.Sleep(time.Minute)
		}, 2},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.pool("s", "jobs/*")
				w.streams.Write("jobs/a", "x")
				synctest.Wait()
				c.lose(w)
				for range 2 { // at once, and only once before the next reminder
					if n := wakeEvents(w); n != c.events {
						t.Errorf("%d wake events, want %d", n, c.events)
					}
					time.Sleep(20 * time.Second)
				}
				w.wantFailure("")
				if generation := w.claim("s", "worker").Generation; generation != 1 {
					t.Errorf("generation %d", generation)
				}
			})
		})
	}
}

func TestTheStatusNamesWhatIsWrongWithTheWakeStream(t *testing.T) {
	refuse := func(err error) func(*world) {
		return func(w *world) {
			w.streams.Fail(func(operation, _ string) error {
				if operation == "append" {
					return err
				}
				return nil
			})
		}
	}
	for want, spoil := range map[wake.Failure]func(*world){
		wake.WakeStreamMissing: func(w *world) { w.streams.Delete("wake/pool") },
		wake.WakeStreamClosed:  func(w *world) { w.streams.Close("wake/pool") },
		wake.WakeStreamNotJSON: func(w *world) {
			w.streams.Change("wake/pool", func(info *stream.Info) { info.ContentType, info.JSON = "text/plain", false })
		},
		wake.WakeStreamFull:        refuse(stream.ErrBucketFull),
		wake.WakeStreamUnavailable: refuse(errors.New("no leader")),
	} {
		inWorld(t, func(w *world) {
			w.pool("s", "jobs/*")
			spoil(w)
			w.streams.Write("jobs/a", "x")
			w.wantFailure(want)
			w.restart(0)
			w.wantFailure(want)
			w.streams.Fail(nil)
			w.streams.Delete("wake/pool")
			w.streams.Create("wake/pool")
			time.Sleep(5 * time.Second)
			if w.wantFailure(""); wakeEvents(w) != 1 {
				t.Errorf("%d wake events after %s", wakeEvents(w), want)
			}
		})
	}
}

func TestAWebhookFailsOnlyWhileItHasWork(t *testing.T) {
	inWorld(t, func(w *world) {
		w.webhook("s", "jobs/*")
		w.streams.Write("jobs/a", "x")
		w.delivery().Answer(false, errEndpoint)
		w.wantFailure(wake.WebhookFailed)
		w.streams.Delete("jobs/a")
		time.Sleep(5 * time.Minute)
		w.wantFailure("")
	})
}

func TestASubscriptionThatCannotReadOrCommitHasFailed(t *testing.T) {
	inWorld(t, func(w *world) {
		w.webhook("s", "jobs/*")
		w.streams.Fail(func(string, string) error { return errors.New("no leader") })
		w.streams.Write("jobs/a", "x")
		w.wantFailure(wake.Unavailable)
		w.streams.Fail(nil)
		time.Sleep(time.Second)
		w.wantFailure("")

		w.metadata.Fail(func(operation, _ string) error {
			if operation == "commit" {
				return errors.New("the disk is full")
			}
			return nil
		})
		w.delivery().Answer(true, nil)
		time.Sleep(2 * time.Second)
		w.wantFailure(wake.Unavailable)
		w.metadata.Fail(nil)
		w.delivery().Answer(true, nil)
		w.wantFailure("")
	})
}

func TestAnUnreadableSubscriptionCountsUntilItIsDeleted(t *testing.T) {
	inWorld(t, func(w *world) {
		w.webhook("s", "", "a")
		w.metadata.Overwrite("sub/s", []byte(`{"v":9}`))
		if w.restart(0); w.Stats().Failed != 1 {
			t.Errorf("before its deletion: %+v", w.Stats())
		}
		w.check(w.Delete(t.Context(), "s"))
		if synctest.Wait(); w.Stats().Failed+w.Stats().Driven != 0 || len(w.metadata.Keys("link/")) > 0 {
			t.Errorf("after its deletion: %+v, %q", w.Stats(), w.metadata.Keys(""))
		}
	})
}

// The creator gives up while its commit waits for the log, so the reconciliation that follows would find no subscription.
func TestASubscriptionWhoseCreationIsAppliedLateIsDriven(t *testing.T) {
	inWorld(t, func(w *world) {
		w.streams.Create("wake/pool")
		w.metadata.DelayCommit()
		_, _, err := w.Create(w.t.Context(), "s", base, wake.Config{Type: wake.PullWake, Pattern: "jobs/*", WakeStream: "wake/pool"})
		w.wantErr(err, context.DeadlineExceeded)
		synctest.Wait()
		w.check(w.metadata.Settle(t.Context(), ""))
		w.streams.Write("jobs/a", "x")
		if n := wakeEvents(w); n != 1 {
			t.Errorf("%d wake events, want 1", n)
		}
	})
}
