package subscription_test

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/subscription"
	"ursula/core/subscription/subscriptiontest"
	"ursula/core/subscription/wake"
)

func TestRestartWhileIdleFindsWhatWasAppendedMeanwhile(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		w.Streams.Write("events/old", "1")
		w.Webhook("s", "events/*", "manual/a")
		w.Close()
		w.Streams.Write("events/new", "22")
		w.Streams.Write("events/old", "3")
		w.Streams.Write("manual/a", "4444")
		w.Start()
		d := w.Delivery()
		w.WantLinks("s", "events/new glob 0\nevents/old glob 1\nmanual/a explicit 0")
		d.Answer(true, nil)
		synctest.Wait()
		w.WantLinks("s", "events/new glob 2\nevents/old glob 2\nmanual/a explicit 4")
	})
}

func TestRestartWhileDeliveringRepeatsTheWake(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		w.Webhook("s", "events/*")
		w.Streams.Write("events/a", "123")
		first := w.Delivery()
		w.Restart(time.Hour) // longer than the lease: nobody else can have it
		second := w.Delivery()
		if second.WakeID != first.WakeID || second.Generation != 1 {
			t.Errorf("wake %s of generation %d, was %s", second.WakeID, second.Generation, first.WakeID)
		}
		time.Sleep(9 * time.Second)
		second.Answer(true, nil) // the lease began again with the attempt
		synctest.Wait()
		w.WantLinks("s", "events/a glob 3")
	})
}

func TestRestartHonoursTheRetrySchedule(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		w.Webhook("s", "events/*")
		w.Streams.Write("events/a", "123")
		for range 6 {
			w.Delivery().Answer(false, errEndpoint)
			synctest.Wait()
			d, err := w.Describe(context.Background(), "s")
			w.Check(err)
			at := time.UnixMilli(d.NextAttempt)
			w.Restart(time.Until(at) / 2)
			w.NoDelivery()
			time.Sleep(time.Until(at) - time.Millisecond)
			w.NoDelivery()
			time.Sleep(time.Millisecond)
		}
		w.Delivery().Answer(true, nil)
		synctest.Wait()
		w.WantLinks("s", "events/a glob 3")
	})
}

func TestRestartWhileLeasedHonoursTheDeadline(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		w.Pool("s", "events/*")
		w.Streams.Write("events/a", "123")
		c := w.MustClaim("s", "worker-1")
		before := subscriptiontest.WakeEvents(w)
		w.Restart(4 * time.Second)
		_, err := w.Claim(context.Background(), "s", "worker-2", subscription.Terms{})
		if held := new(wake.HeldError); !errors.As(err, &held) {
			t.Errorf("claim of a held lease: %v", err)
		}
		_, err = w.Ack(context.Background(), "s", subscriptiontest.ReportOf(c, false, w.AckAt("events/a", 1)))
		w.Check(err) // the token outlives the process
		time.Sleep(9999 * time.Millisecond)
		if n := subscriptiontest.WakeEvents(w); n != before {
			t.Errorf("%d wake events within the lease, had %d", n, before)
		}
		time.Sleep(time.Millisecond)
		if n := subscriptiontest.WakeEvents(w); n != before+1 {
			t.Errorf("%d wake events after the lease, had %d", n, before)
		}
	})
}

func TestRestartBeforeTheWakeEventWritesIt(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		var down atomic.Bool
		down.Store(true)
		w.Streams.Fail(func(operation, _ string) error {
			if down.Load() && operation == "append" {
				return errors.New("no room")
			}
			return nil
		})
		w.Pool("s", "events/*")
		w.Streams.Write("events/a", "123")
		synctest.Wait()
		down.Store(false)
		w.Restart(time.Minute)
		if n := subscriptiontest.WakeEvents(w); n != 1 {
			t.Errorf("%d wake events", n)
		}
	})
}

func TestRecordsOutOfReachDelayButLoseNothing(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		w.Webhook("s", "events/*")
		var down atomic.Bool
		down.Store(true)
		w.Metadata.Fail(func(operation, key string) error {
			if down.Load() && strings.Contains(key, "s") && operation != "list" {
				return errors.New("no leader")
			}
			return nil
		})
		w.Streams.Write("events/a", "123")
		w.NoDelivery()
		time.Sleep(10 * time.Second)
		down.Store(false)
		time.Sleep(time.Second)
		d := w.Delivery()
		if len(d.Streams) != 1 {
			t.Errorf("the new stream was forgotten: %+v", d.Streams)
		}
		d.Answer(true, nil)
		synctest.Wait()
	})
}

func TestTwoManagersNeverShareALease(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		w.Pool("s", "events/*")
		other, err := subscription.Open(w.Metadata, w.Streams, subscription.Options{Sender: w.Endpoint, Feed: w.Streams.Feed()})
		w.Check(err)
		defer other.Close()
		w.Check(other.Reload(context.Background()))
		for range 10 {
			w.Streams.Write("events/a", "1")
			synctest.Wait()
			c := w.MustClaim("s", "here")
			_, err := other.Claim(context.Background(), "s", "there", subscription.Terms{})
			if held := new(wake.HeldError); !errors.As(err, &held) {
				t.Fatalf("claim elsewhere: %v", err)
			}
			_, err = other.Ack(context.Background(), "s", subscriptiontest.ReportOf(c, true, subscription.Ack{
				Stream: "events/a", Offset: c.Streams[0].Tail,
			}))
			w.Check(err) // any node may take the ack
		}
	})
}

func TestReloadForgetsWhatOthersDrive(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		w.Webhook("s", "events/*")
		records := w.Metadata.Keys("")
		w.Metadata.Hide("sub/s")
		w.Check(w.Reload(context.Background()))
		w.Streams.Write("events/a", "1")
		w.NoDelivery()
		w.Metadata.Hide()
		w.Check(w.Reload(context.Background()))
		w.Delivery().Answer(true, nil)
		synctest.Wait()
		if got := w.Metadata.Keys(""); len(got) != len(records)+1 {
			t.Errorf("records %v, before %v", got, records)
		}
	})
}

// On a full disk neither the attempt nor its failure can be recorded, so nothing says when to try
// again.
func TestAWakeThatCannotBeRecordedIsNotRepeatedAtOnce(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		w.Webhook("s", "events/*")
		w.Streams.Write("events/a", "123")
		d := w.Delivery()
		var commits atomic.Int64
		w.Metadata.Fail(func(operation, _ string) error {
			if operation == "commit" && commits.Add(1) < 1000 {
				return errors.New("no room")
			}
			return nil
		})
		d.Answer(false, errors.New("the endpoint is down"))
		time.Sleep(time.Minute)
		synctest.Wait() // an attempt is due at this very moment
		if n := commits.Load(); n < 2 || n > 200 {
			t.Errorf("%d commits in a minute", n)
		}
		w.Metadata.Fail(func(string, string) error { return nil })
		time.Sleep(time.Second) // the pause between attempts
		w.Delivery().Answer(true, nil)
	})
}

func TestAClockThatWasAheadDelaysNoWake(t *testing.T) {
	// backdate makes the record look as if the clock had been set back by a day since its last
	// change.
	backdate := func(w *subscriptiontest.World) {
		synctest.Wait()
		head := w.MustDescribe("s").Subscription
		for _, at := range []*int64{&head.Deadline, &head.NextAttempt} {
			if *at != 0 {
				*at += (24 * time.Hour).Milliseconds()
			}
		}
		record, err := head.Encode()
		w.Check(err)
		w.Metadata.Overwrite("sub/s", record)
	}
	for name, failure := range map[string]error{"retry of a webhook": errEndpoint, "lease of a webhook": nil} {
		t.Run(name, func(t *testing.T) {
			subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
				w.Webhook("s", "events/*")
				w.Streams.Write("events/a", "123")
				w.Delivery().Answer(false, failure)
				backdate(w)
				time.Sleep(10 * time.Second)
				w.Delivery().Answer(true, nil)
				synctest.Wait()
				w.WantLinks("s", "events/a glob 3")
			})
		})
	}
	t.Run("lease of a worker", func(t *testing.T) {
		subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
			w.Pool("s", "events/*")
			w.Streams.Write("events/a", "123")
			w.MustClaim("s", "dies")
			backdate(w)
			time.Sleep(11 * time.Second)
			w.MustClaim("s", "next")
		})
	})
}

// TestNoDeadlineOutlastsItsRuleAfterTheClockIsSetBack also sets it back by less than the clocks of
// two nodes may differ.
func TestNoDeadlineOutlastsItsRuleAfterTheClockIsSetBack(t *testing.T) {
	const lease, longestFirstRetry = 10 * time.Second, 1200 * time.Millisecond
	for _, ahead := range []time.Duration{50 * time.Second, 24 * time.Hour} {
		setBack := func(w *subscriptiontest.World) {
			synctest.Wait()
			w.Ahead.Store(0)
			w.Restart(0)
		}
		t.Run(ahead.String()+"/retry", func(t *testing.T) {
			subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
				w.Ahead.Store(int64(ahead))
				w.Webhook("s", "events/*")
				w.Streams.Write("events/a", "123")
				w.Delivery().Answer(false, errEndpoint)
				setBack(w)
				time.Sleep(longestFirstRetry)
				w.Delivery().Answer(true, nil)
			})
		})
		t.Run(ahead.String()+"/lease", func(t *testing.T) {
			subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
				w.Ahead.Store(int64(ahead))
				w.Pool("s", "events/*")
				w.Streams.Write("events/a", "123")
				first := w.MustClaim("s", "first")
				if left := time.Until(time.UnixMilli(w.MustDescribe("s").Subscription.Deadline)); left != ahead+lease {
					t.Fatalf("the lease ends in %v", left)
				}
				setBack(w)
				time.Sleep(lease - time.Millisecond)
				if holder := w.MustDescribe("s").Subscription.Holder; ahead < time.Minute && holder != "first" {
					t.Errorf("before the end of the lease, its holder is %q", holder)
				}
				time.Sleep(time.Millisecond)
				synctest.Wait()
				second := w.MustClaim("s", "second")
				_, err := w.Ack(t.Context(), "s", subscriptiontest.ReportOf(first, true, w.AckAt("events/a", 3)))
				w.WantErr(err, wake.ErrFenced)
				_, err = w.Ack(t.Context(), "s", subscriptiontest.ReportOf(second, true, w.AckAt("events/a", 3)))
				w.Check(err)
			})
		})
	}
}
