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
	"ursula/core/subscription/wake"
)

func TestRestartWhileIdleFindsWhatWasAppendedMeanwhile(t *testing.T) {
	inWorld(t, func(w *world) {
		w.streams.Write("events/old", "1")
		w.webhook("s", "events/*", "manual/a")
		w.Close()
		w.streams.Write("events/new", "22")
		w.streams.Write("events/old", "3")
		w.streams.Write("manual/a", "4444")
		w.start()
		d := w.delivery()
		w.wantLinks("s", "events/new glob 0\nevents/old glob 1\nmanual/a explicit 0")
		d.Answer(true, nil)
		synctest.Wait()
		w.wantLinks("s", "events/new glob 2\nevents/old glob 2\nmanual/a explicit 4")
	})
}

func TestRestartWhileDeliveringRepeatsTheWake(t *testing.T) {
	inWorld(t, func(w *world) {
		w.webhook("s", "events/*")
		w.streams.Write("events/a", "123")
		first := w.delivery()
		w.restart(time.Hour) // longer than the lease: nobody else can have it
		second := w.delivery()
		if second.WakeID != first.WakeID || second.Generation != 1 {
			t.Errorf("wake %s of generation %d, was %s", second.WakeID, second.Generation, first.WakeID)
		}
		time.Sleep(9 * time.Second)
		second.Answer(true, nil) // the lease began again with the attempt
		synctest.Wait()
		w.wantLinks("s", "events/a glob 3")
	})
}

func TestRestartHonoursTheRetrySchedule(t *testing.T) {
	inWorld(t, func(w *world) {
		w.webhook("s", "events/*")
		w.streams.Write("events/a", "123")
		for range 6 {
			w.delivery().Answer(false, errEndpoint)
			synctest.Wait()
			d, err := w.Describe(context.Background(), "s")
			w.check(err)
			at := time.UnixMilli(d.NextAttempt)
			w.restart(time.Until(at) / 2)
			w.noDelivery()
			time.Sleep(time.Until(at) - time.Millisecond)
			w.noDelivery()
			time.Sleep(time.Millisecond)
		}
		w.delivery().Answer(true, nil)
		synctest.Wait()
		w.wantLinks("s", "events/a glob 3")
	})
}

func TestRestartWhileLeasedHonoursTheDeadline(t *testing.T) {
	inWorld(t, func(w *world) {
		w.pool("s", "events/*")
		w.streams.Write("events/a", "123")
		c := w.claim("s", "worker-1")
		before := wakeEvents(w)
		w.restart(4 * time.Second)
		_, err := w.Claim(context.Background(), "s", "worker-2", subscription.Terms{})
		if held := new(wake.HeldError); !errors.As(err, &held) {
			t.Errorf("claim of a held lease: %v", err)
		}
		_, err = w.Ack(context.Background(), "s", report(c, false, w.ack("events/a", 1)))
		w.check(err) // the token outlives the process
		time.Sleep(9999 * time.Millisecond)
		if n := wakeEvents(w); n != before {
			t.Errorf("%d wake events within the lease, had %d", n, before)
		}
		time.Sleep(time.Millisecond)
		if n := wakeEvents(w); n != before+1 {
			t.Errorf("%d wake events after the lease, had %d", n, before)
		}
	})
}

func TestRestartBeforeTheWakeEventWritesIt(t *testing.T) {
	inWorld(t, func(w *world) {
		var down atomic.Bool
		down.Store(true)
		w.streams.Fail(func(operation, _ string) error {
			if down.Load() && operation == "append" {
				return errors.New("no room")
			}
			return nil
		})
		w.pool("s", "events/*")
		w.streams.Write("events/a", "123")
		synctest.Wait()
		down.Store(false)
		w.restart(time.Minute)
		if n := wakeEvents(w); n != 1 {
			t.Errorf("%d wake events", n)
		}
	})
}

func TestRecordsOutOfReachDelayButLoseNothing(t *testing.T) {
	inWorld(t, func(w *world) {
		w.webhook("s", "events/*")
		var down atomic.Bool
		down.Store(true)
		w.metadata.Fail(func(operation, key string) error {
			if down.Load() && strings.Contains(key, "s") && operation != "list" {
				return errors.New("no leader")
			}
			return nil
		})
		w.streams.Write("events/a", "123")
		w.noDelivery()
		time.Sleep(10 * time.Second)
		down.Store(false)
		time.Sleep(time.Second)
		d := w.delivery()
		if len(d.Streams) != 1 {
			t.Errorf("the new stream was forgotten: %+v", d.Streams)
		}
		d.Answer(true, nil)
		synctest.Wait()
	})
}

func TestTwoManagersNeverShareALease(t *testing.T) {
	inWorld(t, func(w *world) {
		w.pool("s", "events/*")
		other, err := subscription.Open(w.metadata, w.streams, subscription.Options{Sender: w.endpoint, Feed: w.streams.Feed()})
		w.check(err)
		defer other.Close()
		w.check(other.Reload(context.Background()))
		for range 10 {
			w.streams.Write("events/a", "1")
			synctest.Wait()
			c := w.claim("s", "here")
			_, err := other.Claim(context.Background(), "s", "there", subscription.Terms{})
			if held := new(wake.HeldError); !errors.As(err, &held) {
				t.Fatalf("claim elsewhere: %v", err)
			}
			_, err = other.Ack(context.Background(), "s", report(c, true, subscription.Ack{
				Stream: "events/a", Offset: c.Streams[0].Tail,
			}))
			w.check(err) // any node may take the ack
		}
	})
}

func TestReloadForgetsWhatOthersDrive(t *testing.T) {
	inWorld(t, func(w *world) {
		w.webhook("s", "events/*")
		records := w.metadata.Keys("")
		w.metadata.Hide("sub/s")
		w.check(w.Reload(context.Background()))
		w.streams.Write("events/a", "1")
		w.noDelivery()
		w.metadata.Hide()
		w.check(w.Reload(context.Background()))
		w.delivery().Answer(true, nil)
		synctest.Wait()
		if got := w.metadata.Keys(""); len(got) != len(records)+1 {
			t.Errorf("records %v, before %v", got, records)
		}
	})
}

// On a full disk neither the attempt nor its failure can be recorded, so nothing says when to try again.
func TestAWakeThatCannotBeRecordedIsNotRepeatedAtOnce(t *testing.T) {
	inWorld(t, func(w *world) {
		w.webhook("s", "events/*")
		w.streams.Write("events/a", "123")
		d := w.delivery()
		var commits atomic.Int64
		w.metadata.Fail(func(operation, _ string) error {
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
		w.metadata.Fail(func(string, string) error { return nil })
		time.Sleep(time.Second) // the pause between attempts
		w.delivery().Answer(true, nil)
	})
}

func TestAClockThatWasAheadDelaysNoWake(t *testing.T) {
	// backdate makes the record look as if the clock had been set back by a day since its last change.
	backdate := func(w *world) {
		synctest.Wait()
		head := w.describe("s").Subscription
		for _, at := range []*int64{&head.Deadline, &head.NextAttempt} {
			if *at != 0 {
				*at += (24 * time.Hour).Milliseconds()
			}
		}
		record, err := head.Encode()
		w.check(err)
		w.metadata.Overwrite("sub/s", record)
	}
	for name, failure := range map[string]error{"retry of a webhook": errEndpoint, "lease of a webhook": nil} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.webhook("s", "events/*")
				w.streams.Write("events/a", "123")
				w.delivery().Answer(false, failure)
				backdate(w)
				time.Sleep(10 * time.Second)
				w.delivery().Answer(true, nil)
				synctest.Wait()
				w.wantLinks("s", "events/a glob 3")
			})
		})
	}
	t.Run("lease of a worker", func(t *testing.T) {
		inWorld(t, func(w *world) {
			w.pool("s", "events/*")
			w.streams.Write("events/a", "123")
			w.claim("s", "dies")
			backdate(w)
			time.Sleep(11 * time.Second)
			w.claim("s", "next")
		})
	})
}

// TestNoDeadlineOutlastsItsRuleAfterTheClockIsSetBack also sets it back by less than the clocks of two nodes may differ.
func TestNoDeadlineOutlastsItsRuleAfterTheClockIsSetBack(t *testing.T) {
	const lease, longestFirstRetry = 10 * time.Second, 1200 * time.Millisecond
	for _, ahead := range []time.Duration{50 * time.Second, 24 * time.Hour} {
		setBack := func(w *world) {
			synctest.Wait()
			w.ahead.Store(0)
			w.restart(0)
		}
		t.Run(ahead.String()+"/retry", func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.ahead.Store(int64(ahead))
				w.webhook("s", "events/*")
				w.streams.Write("events/a", "123")
				w.delivery().Answer(false, errEndpoint)
				setBack(w)
				time.Sleep(longestFirstRetry)
				w.delivery().Answer(true, nil)
			})
		})
		t.Run(ahead.String()+"/lease", func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.ahead.Store(int64(ahead))
				w.pool("s", "events/*")
				w.streams.Write("events/a", "123")
				first := w.claim("s", "first")
				if left := time.Until(time.UnixMilli(w.describe("s").Subscription.Deadline)); left != ahead+lease {
					t.Fatalf("the lease ends in %v", left)
				}
				setBack(w)
				time.Sleep(lease - time.Millisecond)
				if holder := w.describe("s").Subscription.Holder; ahead < time.Minute && holder != "first" {
					t.Errorf("before the end of the lease, its holder is %q", holder)
				}
				time.Sleep(time.Millisecond)
				synctest.Wait()
				second := w.claim("s", "second")
				_, err := w.Ack(t.Context(), "s", report(first, true, w.ack("events/a", 3)))
				w.wantErr(err, wake.ErrFenced)
				_, err = w.Ack(t.Context(), "s", report(second, true, w.ack("events/a", 3)))
				w.check(err)
			})
		})
	}
}
