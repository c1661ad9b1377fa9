package subscription_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/stream"
	"ursula/core/subscription/subscriptiontest"
	"ursula/core/subscription/wake"
)

func TestAnUnclaimedWakeOutlivesItsEvent(t *testing.T) {
	recreate := func(w *subscriptiontest.World) {
		w.Streams.Delete("wake/pool")
		w.Streams.Create("wake/pool")
	}
	for name, c := range map[string]struct {
		lose   func(*subscriptiontest.World)
		events int
	}{
		"recreated": {recreate, 1},
		"recreated later": {func(w *subscriptiontest.World) {
			w.Streams.Delete("wake/pool")
			w.WantFailure(wake.WakeStreamMissing)
			time.Sleep(time.Hour)
			w.Streams.Create("wake/pool")
		}, 1},
		"recreated without a report": {func(w *subscriptiontest.World) {
			w.Deaf = true
			recreate(w)
			time.Sleep(time.Minute)
		}, 1},
		"trimmed": {func(w *subscriptiontest.World) {
			w.Streams.Change("wake/pool", func(info *stream.Info) { info.First = info.Tail })
			time.Sleep(time.Minute)
		}, 2},
	} {
		t.Run(name, func(t *testing.T) {
			subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
				w.Pool("s", "jobs/*")
				w.Streams.Write("jobs/a", "x")
				synctest.Wait()
				c.lose(w)
				for range 2 { // at once, and only once before the next reminder
					if n := subscriptiontest.WakeEvents(w); n != c.events {
						t.Errorf("%d wake events, want %d", n, c.events)
					}
					time.Sleep(20 * time.Second)
				}
				w.WantFailure("")
				if generation := w.MustClaim("s", "worker").Generation; generation != 1 {
					t.Errorf("generation %d", generation)
				}
			})
		})
	}
}

func TestTheStatusNamesWhatIsWrongWithTheWakeStream(t *testing.T) {
	refuse := func(err error) func(*subscriptiontest.World) {
		return func(w *subscriptiontest.World) {
			w.Streams.Fail(func(operation, _ string) error {
				if operation == "append" {
					return err
				}
				return nil
			})
		}
	}
	for want, spoil := range map[wake.Failure]func(*subscriptiontest.World){
		wake.WakeStreamMissing: func(w *subscriptiontest.World) { w.Streams.Delete("wake/pool") },
		wake.WakeStreamClosed:  func(w *subscriptiontest.World) { w.Streams.Close("wake/pool") },
		wake.WakeStreamNotJSON: func(w *subscriptiontest.World) {
			w.Streams.Change("wake/pool", func(info *stream.Info) { info.ContentType, info.JSON = "text/plain", false })
		},
		wake.WakeStreamFull:        refuse(stream.ErrBucketFull),
		wake.WakeStreamUnavailable: refuse(errors.New("no leader")),
	} {
		subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
			w.Pool("s", "jobs/*")
			spoil(w)
			w.Streams.Write("jobs/a", "x")
			w.WantFailure(want)
			w.Restart(0)
			w.WantFailure(want)
			w.Streams.Fail(nil)
			w.Streams.Delete("wake/pool")
			w.Streams.Create("wake/pool")
			time.Sleep(5 * time.Second)
			if w.WantFailure(""); subscriptiontest.WakeEvents(w) != 1 {
				t.Errorf("%d wake events after %s", subscriptiontest.WakeEvents(w), want)
			}
		})
	}
}

func TestAWebhookFailsOnlyWhileItHasWork(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		w.Webhook("s", "jobs/*")
		w.Streams.Write("jobs/a", "x")
		w.Delivery().Answer(false, errEndpoint)
		w.WantFailure(wake.WebhookFailed)
		w.Streams.Delete("jobs/a")
		time.Sleep(5 * time.Minute)
		w.WantFailure("")
	})
}

func TestASubscriptionThatCannotReadOrCommitHasFailed(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		w.Webhook("s", "jobs/*")
		w.Streams.Fail(func(string, string) error { return errors.New("no leader") })
		w.Streams.Write("jobs/a", "x")
		w.WantFailure(wake.Unavailable)
		w.Streams.Fail(nil)
		time.Sleep(time.Second)
		w.WantFailure("")

		w.Metadata.Fail(func(operation, _ string) error {
			if operation == "commit" {
				return errors.New("the disk is full")
			}
			return nil
		})
		w.Delivery().Answer(true, nil)
		time.Sleep(2 * time.Second)
		w.WantFailure(wake.Unavailable)
		w.Metadata.Fail(nil)
		w.Delivery().Answer(true, nil)
		w.WantFailure("")
	})
}

func TestAnUnreadableSubscriptionCountsUntilItIsDeleted(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		w.Webhook("s", "", "a")
		w.Metadata.Overwrite("sub/s", []byte(`{"v":9}`))
		if w.Restart(0); w.Stats().Failed != 1 {
			t.Errorf("before its deletion: %+v", w.Stats())
		}
		w.Check(w.Delete(t.Context(), "s"))
		if synctest.Wait(); w.Stats().Failed+w.Stats().Driven != 0 || len(w.Metadata.Keys("link/")) > 0 {
			t.Errorf("after its deletion: %+v, %q", w.Stats(), w.Metadata.Keys(""))
		}
	})
}

// The creator gives up while its commit waits for the log, so the reconciliation that follows would
// find no subscription.
func TestASubscriptionWhoseCreationIsAppliedLateIsDriven(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		w.Streams.Create("wake/pool")
		w.Metadata.DelayCommit()
		_, _, err := w.Create(w.T.Context(), "s", subscriptiontest.BaseURL, wake.Config{Type: wake.PullWake, Pattern: "jobs/*", WakeStream: "wake/pool"})
		w.WantErr(err, context.DeadlineExceeded)
		synctest.Wait()
		w.Check(w.Metadata.Settle(t.Context(), ""))
		w.Streams.Write("jobs/a", "x")
		if n := subscriptiontest.WakeEvents(w); n != 1 {
			t.Errorf("%d wake events, want 1", n)
		}
	})
}
