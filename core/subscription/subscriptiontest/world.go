package subscriptiontest

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/feed"
	"ursula/core/stream"
	"ursula/core/subscription"
	"ursula/core/subscription/wake"
)

// BaseURL is the base of the subscriptions' URLs.
const BaseURL = "http://server.example/v1/stream/__ds"

// World is a manager with everything around it. Restarting replaces the
// manager and keeps the rest.
type World struct {
	*subscription.Manager
	T        *testing.T
	Metadata *Metadata
	Streams  *Streams
	Endpoint *Endpoint
	Feed     *feed.Feed
	Limits   subscription.Limits
	Deaf     bool         // appends are not reported
	Ahead    atomic.Int64 // nanoseconds by which the manager's clock is wrong

	// HandedOver is called for each handover. If it is nil, handovers are refused.
	HandedOver func(ctx context.Context, id string) error
}

// InWorld runs a test in virtual time.
func InWorld(t *testing.T, test func(*World)) {
	t.Helper()
	t.Context().Done() // its channel is closed outside the bubble, so it must not be made inside
	synctest.Test(t, func(t *testing.T) {
		w := &World{
			T:        t,
			Feed:     feed.New(feed.Options{}),
			Metadata: NewMetadata(),
			Streams:  NewStreams(),
			Endpoint: NewEndpoint(),
		}
		w.Streams.Listen(func(events []stream.Event) {
			if !w.Deaf {
				w.Feed.Publish(events)
			}
		})
		w.Start()
		defer func() { w.Close() }()
		test(w)
	})
}

// Start opens a manager, and waits until it is idle.
func (w *World) Start() {
	w.T.Helper()
	m, err := subscription.Open(w.Metadata, w.Streams, subscription.Options{
		Sender: w.Endpoint,
		Feed:   w.Feed,
		Limits: w.Limits,
		Log:    Logger(w.T),
		Now:    func() time.Time { return time.Now().Add(time.Duration(w.Ahead.Load())) },
		HandOver: func(ctx context.Context, id string) error {
			if w.HandedOver == nil {
				return errors.New("there is nobody else")
			}
			return w.HandedOver(ctx, id)
		},
	})
	w.Check(err)
	w.Manager = m
	w.Check(m.Reload(context.Background()))
	synctest.Wait()
}

// Restart replaces the manager as a crash would: what it had in memory is lost.
func (w *World) Restart(down time.Duration) {
	w.T.Helper()
	w.Close()
	time.Sleep(down)
	w.Start()
}

// Check ends the test on an error.
func (w *World) Check(err error) {
	w.T.Helper()
	if err != nil {
		w.T.Fatal(err)
	}
}

// Webhook creates a webhook subscription.
func (w *World) Webhook(id, pattern string, streams ...string) {
	w.T.Helper()
	w.MustCreate(id, wake.Config{
		Type: wake.Webhook, Pattern: pattern, Streams: streams,
		WebhookURL: "https://worker.example/hook", LeaseTTL: 10_000,
	})
}

// Pull creates a pull-wake subscription with the wake stream "wake/pool".
func (w *World) Pull(id, pattern string, streams ...string) {
	w.T.Helper()
	w.MustCreate(id, wake.Config{
		Type: wake.PullWake, Pattern: pattern, Streams: streams,
		WakeStream: "wake/pool", LeaseTTL: 10_000,
	})
}

// Pool is Pull with a wake stream that exists.
func (w *World) Pool(id, pattern string, streams ...string) {
	w.T.Helper()
	w.Streams.Create("wake/pool")
	w.Pull(id, pattern, streams...)
}

// MustCreate creates a subscription that must not exist yet.
func (w *World) MustCreate(id string, config wake.Config) {
	w.T.Helper()
	_, created, err := w.Create(context.Background(), id, BaseURL, config)
	w.Check(err)
	if !created {
		w.T.Fatalf("%s was there already", id)
	}
	synctest.Wait()
}

// Links renders the links of a subscription: "path type acked", one a line.
func (w *World) Links(id string) string {
	w.T.Helper()
	d, err := w.Describe(context.Background(), id)
	w.Check(err)
	var lines []string
	for _, link := range d.Streams {
		lines = append(lines, fmt.Sprintf("%s %s %d", link.Path, link.Type(), link.Acked.Position))
	}
	return strings.Join(lines, "\n")
}

// WantLinks checks the result of Links.
func (w *World) WantLinks(id, want string) {
	w.T.Helper()
	if got := w.Links(id); got != want {
		w.T.Errorf("links of %s:\n%s\nwant:\n%s", id, got, want)
	}
}

// Delivery waits until nothing moves any more and returns the request that is
// waiting then.
func (w *World) Delivery() *Delivery {
	w.T.Helper()
	synctest.Wait()
	d := w.Endpoint.Poll()
	if d == nil {
		w.T.Fatal("no delivery is under way")
	}
	return d
}

// NoDelivery checks that no webhook request is waiting.
func (w *World) NoDelivery() {
	w.T.Helper()
	synctest.Wait()
	if d := w.Endpoint.Poll(); d != nil {
		w.T.Fatalf("unexpected delivery of generation %d", d.Generation)
	}
}

// WantErr checks that err wraps want.
func (w *World) WantErr(err, want error) {
	w.T.Helper()
	if !errors.Is(err, want) {
		w.T.Errorf("error %v, want %v", err, want)
	}
}

// MustClaim claims a wake, and ends the test on an error.
func (w *World) MustClaim(id, worker string) subscription.Claim {
	w.T.Helper()
	claim, err := w.Claim(context.Background(), id, worker, subscription.Terms{})
	w.Check(err)
	return claim
}

// ReportOf returns a report under a claim's lease.
func ReportOf(c subscription.Claim, done bool, acks ...subscription.Ack) subscription.Report {
	return subscription.Report{
		Token: c.Token, WakeID: c.WakeID, Generation: c.Generation, Done: done, Acks: acks,
	}
}

// AckAt returns the ack of a stream up to a position.
func (w *World) AckAt(path string, position uint64) subscription.Ack {
	return subscription.Ack{Stream: path, Offset: w.Streams.Offset(wake.NormalisePath(path), position)}
}

// WakeEvents counts the events in "wake/pool" once the manager is idle.
func WakeEvents(w *World) int { synctest.Wait(); return len(w.Streams.Messages("wake/pool")) }

// MustDescribe describes a subscription once the manager is idle.
func (w *World) MustDescribe(id string) subscription.Description {
	w.T.Helper()
	synctest.Wait()
	d, err := w.Describe(w.T.Context(), id)
	w.Check(err)
	return d
}

// WantFailure checks the status and the metric of the only subscription.
func (w *World) WantFailure(want wake.Failure) {
	w.T.Helper()
	got, failed := w.MustDescribe("s").Failure(), w.Stats().Failed
	if got != want || (failed == 1) != (want != "") {
		w.T.Errorf("the failure is %q, want %q; %d subscriptions count as failed", got, want, failed)
	}
}

// Attempt places an attempt at a position of a stream.
func (w *World) Attempt(path string, position uint64, a subscription.Attempt) subscription.AttemptAt {
	return subscription.AttemptAt{Stream: path, Offset: w.Streams.Offset(path, position), Attempt: a}
}

// Running returns a first attempt that is still running.
func (w *World) Running(path string, position uint64) subscription.AttemptAt {
	return w.Attempt(path, position, subscription.Attempt{Count: 1, Running: true})
}

// Logger writes a manager's log to the test's.
func Logger(t *testing.T) *slog.Logger {
	return slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelDebug}))
}

// Trim makes first the earliest readable position of a stream.
func (w *World) Trim(path string, first uint64) {
	w.Streams.Change(path, func(info *stream.Info) { info.First = first })
}

// WantCursor checks that a stream is pending, with the given cursor and skipped bytes.
func (w *World) WantCursor(got subscription.StreamView, position, skipped uint64) {
	w.T.Helper()
	if got.Acked != w.Streams.Offset(got.Path, position) || got.Skipped != skipped || !got.Pending {
		w.T.Errorf("%+v, want position %d after %d skipped bytes", got, position, skipped)
	}
}

// WriteLong writes to more streams than fit into two requests. JSON doubles the length of their
// paths.
func (w *World) WriteLong() (paths []string) {
	for i := range 70 {
		paths = append(paths, fmt.Sprintf("events/%02d%s", i, strings.Repeat(`"`, 900)))
		w.Streams.Write(paths[i], "x")
	}
	return paths
}

// Finish acknowledges all that a claim shows.
func (w *World) Finish(id string, c subscription.Claim) {
	w.T.Helper()
	var acks []subscription.Ack
	for _, s := range c.Streams {
		acks = append(acks, subscription.Ack{Stream: s.Path, Offset: s.Tail})
	}
	_, err := w.Ack(context.Background(), id, ReportOf(c, true, acks...))
	w.Check(err)
}

// Callback returns a report under a webhook delivery's lease.
func Callback(d *Delivery, done bool, acks ...subscription.Ack) subscription.Report {
	return subscription.Report{
		Token: d.CallbackToken, WakeID: d.WakeID, Generation: d.Generation, Done: done, Acks: acks,
	}
}
