package subscription_test

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"ursula/core/subscription"
	"ursula/core/subscription/subscriptiontest"
	"ursula/core/subscription/wake"
	"ursula/core/subscription/webhook"
)

func TestBusyStreamsTakeTurnsInBodiesOfLimitedSize(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		id := strings.Repeat(`"`, subscription.MaxID)
		w.Webhook(id, "events/*")
		w.Close()
		paths := w.WriteLong()
		w.Start()
		seen := make(map[string]bool)
		for range 3 {
			w.Delivery()
			w.Restart(0)
			d := w.Delivery()
			if len(d.Body) > wake.MaxWebhookBody {
				t.Errorf("the body has %d bytes", len(d.Body))
			}
			for _, s := range d.Streams {
				if seen[s.Path] = true; s.Acked != w.Streams.Offset(s.Path, 0) {
					t.Errorf("%.9s was acknowledged before it was shown", s.Path)
				}
			}
			w.WriteLong()
			d.Answer(true, nil)
		}
		if len(seen) != len(paths) {
			t.Errorf("three wakes have shown %d of %d streams", len(seen), len(paths))
		}
		for range 3 {
			w.Delivery().Answer(true, nil)
		}
		w.NoDelivery()
		if work := w.MustDescribe(id).Work; work.Streams != 0 {
			t.Errorf("left: %+v", work)
		}
	})
}

func TestStreamsThatAReceiverRefusesDoNotKeepOthersOut(t *testing.T) {
	for _, lease := range []int64{1000, 30_000, 600_000} {
		subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
			w.MustCreate("s", wake.Config{Type: wake.Webhook, Pattern: "events/*", WebhookURL: "https://worker.example/hook", LeaseTTL: lease})
			w.Close()
			paths := w.WriteLong()
			w.Start()
			seen := make(map[string]bool)
			for range 10 {
				d := w.Endpoint.Next()
				for _, s := range d.Streams {
					seen[s.Path] = true
				}
				d.Answer(false, errEndpoint)
			}
			if len(seen) != len(paths) {
				t.Errorf("with a lease of %d ms, ten requests have shown %d of %d streams", lease, len(seen), len(paths))
			}
		})
	}
}

func TestIdleNamedStreamsFollowThePendingOnesWhileTheyFit(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		named := []string{"a", "absent"}
		for i := range 900 {
			named = append(named, fmt.Sprint("more/", i))
		}
		w.Streams.Write("a", "x")
		w.Streams.Write("events/idle", "x")
		w.Webhook("s", "events/*", named...)
		w.Streams.Write("events/z", "x")
		d := w.Delivery()
		if len(d.Body) > wake.MaxWebhookBody || len(d.Streams) < 300 {
			t.Fatalf("%d streams in %d bytes", len(d.Streams), len(d.Body))
		}
		report := subscriptiontest.Callback(d, true)
		for i, want := range []string{"events/z", "a", "absent", "more/0"} {
			s := d.Streams[i]
			if s.Path != want || s.Pending != (i == 0) {
				t.Errorf("%+v is in the place of %s", s, want)
			}
			report.Acks = append(report.Acks, subscription.Ack{Stream: s.Path, Offset: s.Tail})
		}
		w.Streams.Write("a", "x")
		w.Streams.Write("absent", "x")
		_, err := w.Callback(t.Context(), "s", report)
		w.Check(err)
		d.Answer(false, nil)
		if got := subscriptiontest.PendingPaths(w.Delivery().Streams); got != "a absent" {
			t.Errorf("after the acks of idle streams, %q are pending", got)
		}
	})
}

func TestNewWorkNeedNotWaitForItsRangeUnlessARequestHasFailed(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		w.Webhook("s", "events/*", "idle")
		w.Close()
		w.WriteLong()
		w.Start()
		d := w.Delivery()
		has := func(path string) bool {
			return slices.ContainsFunc(d.Streams, func(s subscription.StreamView) bool { return s.Path == path })
		}
		time.Sleep(time.Second)
		w.Streams.Write("events/0", "x")
		_, err := w.Callback(t.Context(), "s", subscriptiontest.Callback(d, true))
		w.Check(err)
		d.Answer(false, nil)
		d = w.Delivery()
		if !has("events/0") || has("idle") || len(d.Body) > wake.MaxWebhookBody {
			t.Errorf("new: %t, idle: %t, %d bytes", has("events/0"), has("idle"), len(d.Body))
		}
		d.Answer(false, errEndpoint)
		d = w.Endpoint.Next()
		if has("events/0") {
			t.Error("the retry has a stream outside its range")
		}
	})
}

func TestARetryWithoutWorkIsNotSent(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		w.Webhook("s", "events/*", "idle")
		w.Streams.Write("events/a", "x")
		w.Delivery().Answer(false, errEndpoint)
		w.Streams.Delete("events/a")
		time.Sleep(2 * time.Second)
		w.NoDelivery()
		w.WantFailure("")
	})
}

// wantLastError checks the status, the listing and the metric of the only subscription, and the
// text of its message.
func wantLastError(w *subscriptiontest.World, want wake.WebhookError, text string) {
	w.T.Helper()
	w.WantFailure(wake.WebhookFailed)
	listed, _, err := w.Select(w.T.Context(), subscription.Query{Bucket: w.MustDescribe("s").Bucket(), Limit: 1})
	w.Check(err)
	for _, s := range []wake.Subscription{w.MustDescribe("s").Subscription, listed[0]} {
		if message := s.LastError.Message(s.Config.LeaseTTL); s.LastError != want || !strings.Contains(message, text) {
			w.T.Errorf("the last error is %+v: %s; want %+v: %s", s.LastError, message, want, text)
		}
	}
}

func TestTheLastErrorLastsUntilTheNextOutcome(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		w.Webhook("s", "events/*")
		w.Streams.Write("events/a", "x")
		w.Delivery().Answer(false, &webhook.StatusError{Status: 413})
		tooLarge := wake.WebhookError{Reason: wake.BadStatus, Status: 413}
		wantLastError(w, tooLarge, "413; let it accept bodies of 64 KiB")
		time.Sleep(2 * time.Second)
		w.Delivery()
		wantLastError(w, tooLarge, "413")
		w.Restart(0)
		wantLastError(w, tooLarge, "413")
		w.Delivery().Answer(false, webhook.ErrUnreachable)
		wantLastError(w, wake.WebhookError{Reason: wake.ConnectionFailed}, "could not connect")

		w.Streams.Fail(func(string, string) error { return errors.New("no leader") })
		time.Sleep(2500 * time.Millisecond)
		w.Streams.Fail(nil)
		wantLastError(w, wake.WebhookError{Reason: wake.NotSent}, "server's health")
		time.Sleep(5 * time.Second)
		w.Delivery().Answer(false, nil)
		w.WantFailure("")
	})
}

func TestAnUnknownHostLooksLikeAPrivateOne(t *testing.T) {
	for _, err := range []error{webhook.ErrUnresolved, webhook.ErrRejected} {
		subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
			w.Webhook("s", "events/*")
			w.Streams.Write("events/a", "x")
			w.Delivery().Answer(false, err)
			wantLastError(w, wake.WebhookError{Reason: wake.NoAddress}, "DNS")
		})
	}
}

func TestAReceiverHasItsLeaseToAnswerAndAtMost30Seconds(t *testing.T) {
	for lease, c := range map[int64]struct {
		limit time.Duration
		text  string
	}{
		2000:    {2 * time.Second, "within the lease of 2s, and was cut off; answer at once"},
		30_000:  {30 * time.Second, "within 30s, and was cut off; answer at once"},
		600_000: {30 * time.Second, "within 30s, and was cut off; answer at once"},
	} {
		subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
			w.MustCreate("s", wake.Config{Type: wake.Webhook, Pattern: "events/*", WebhookURL: "https://worker.example/hook", LeaseTTL: lease})
			w.Streams.Write("events/a", "x")
			late := w.Delivery()
			time.Sleep(c.limit - time.Millisecond)
			w.WantFailure("")
			time.Sleep(time.Millisecond)
			wantLastError(w, wake.WebhookError{Reason: wake.TimedOut}, c.text)
			late.Answer(true, nil)
			time.Sleep(wake.DeliveryTimeout / 20)
			w.WantLinks("s", "events/a glob 0")
			w.Delivery().Answer(true, nil)
			w.WantFailure("")
			w.WantLinks("s", "events/a glob 1")
		})
	}
}

func TestAnExpiredLeaseShowsUntilTheReceiverReports(t *testing.T) {
	for name, recover := range map[string]func(*subscriptiontest.World, subscription.Report){
		"callback": func(w *subscriptiontest.World, r subscription.Report) {
			_, err := w.Callback(w.T.Context(), "s", r)
			w.Check(err)
		},
		"done": func(w *subscriptiontest.World, _ subscription.Report) {
			time.Sleep(10 * time.Second)
			w.Delivery().Answer(true, nil)
		},
		"nothing is left": func(w *subscriptiontest.World, r subscription.Report) {
			r.Acks = []subscription.Ack{w.AckAt("events/a", 1)}
			_, err := w.Callback(w.T.Context(), "s", r)
			w.Check(err)
			time.Sleep(10 * time.Second)
		},
	} {
		t.Run(name, func(t *testing.T) {
			subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
				w.Webhook("s", "events/*")
				w.Streams.Write("events/a", "x")
				w.Delivery().Answer(false, nil)
				w.WantFailure("")
				time.Sleep(10 * time.Second)
				d := w.Delivery()
				d.Answer(false, nil)
				wantLastError(w, wake.WebhookError{Reason: wake.LeaseExpired}, "lease of 10s expired")
				recover(w, subscriptiontest.Callback(d, false))
				w.WantFailure("")
			})
		})
	}
}

func TestALateRequestHasAtLeastHalfOfTheLease(t *testing.T) {
	for reading, want := range map[time.Duration]int64{4 * time.Second: 6000, 6 * time.Second: 10_000} {
		subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
			w.Webhook("s", "", "a")
			w.Streams.Fail(func(string, string) error {
				time.Sleep(reading)
				return nil
			})
			w.Streams.Write("a", "x")
			d := w.Endpoint.Next()
			w.Streams.Fail(nil)
			sent := time.Now().UnixMilli()
			if left := w.MustDescribe("s").Deadline - sent; left != want {
				t.Errorf("after %v, the request has %d ms", reading, left)
			}
			d.Answer(true, nil)
		})
	}
}

func TestTheLogHasAWebhooksErrorsAndExpiredLeases(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		w.Close()
		var log strings.Builder
		var err error
		w.Manager, err = subscription.Open(w.Metadata, w.Streams, subscription.Options{
			Sender: w.Endpoint, Feed: w.Feed, Log: slog.New(slog.NewTextHandler(&log, nil)),
		})
		w.Check(err)
		w.Webhook("s", "events/*")
		w.Streams.Write("events/a", "x")
		w.Delivery().Answer(false, errEndpoint)
		time.Sleep(12 * time.Second) // the retry gets no answer
		w.Restart(0)
		if text := log.String(); !strings.Contains(text, errEndpoint.Error()) || !strings.Contains(text, "reason=timeout") {
			t.Error(text)
		}
	})
}
