package subscription_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"ursula/core/feed"
	"ursula/core/stream"
	"ursula/core/subscription"
	"ursula/core/subscription/subscriptiontest"
	"ursula/core/subscription/wake"
)

// What an append costs the group's goroutine.
func BenchmarkAppended(b *testing.B) {
	for _, subscriptions := range []int{0, 1, 1000} {
		b.Run(fmt.Sprint("subscriptions=", subscriptions), func(b *testing.B) {
			f := openWith(b, subscriptions)
			events := []stream.Event{{Name: "v1/events/a", ID: 1, To: 256}}
			b.ReportAllocs()
			for b.Loop() {
				f.Publish(events)
			}
		})
	}
}

func openWith(b *testing.B, subscriptions int) *feed.Feed {
	b.Helper()
	f := feed.New(feed.Options{})
	m, err := subscription.Open(subscriptiontest.NewMetadata(), subscriptiontest.NewStreams(),
		subscription.Options{Sender: subscriptiontest.NewEndpoint(), Feed: f})
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(m.Close)
	for i := range subscriptions {
		config := wake.Config{Type: wake.PullWake, Pattern: fmt.Sprintf("other/%d/*", i), WakeStream: "wake"}
		if _, _, err := m.Create(context.Background(), fmt.Sprint("s", i), "", config); err != nil {
			b.Fatal(err)
		}
	}
	return f
}

// A worker's round: an append, the claim, the ack.
func BenchmarkClaimAndAck(b *testing.B) {
	for _, links := range []int{1, 1000} {
		b.Run(fmt.Sprint("links=", links), func(b *testing.B) {
			m, streams := openPool(b, links)
			for b.Loop() {
				streams.Write("events/0", "x")
				round(b, m)
			}
		})
	}
}

// A request for work that finds one changed stream. The first of every ten seconds reads all links,
// as a claim does.
func BenchmarkList(b *testing.B) {
	for _, links := range []int{1, 10_000} {
		b.Run(fmt.Sprint("links=", links), func(b *testing.B) {
			m, streams := openPool(b, links)
			streams.Write("events/0", "x")
			claim, err := m.Claim(b.Context(), "s", "worker", subscription.Terms{})
			if err != nil {
				b.Fatal(err)
			}
			r := subscriptiontest.ReportOf(claim, false)
			r.List = true
			var asking time.Duration
			for b.Loop() {
				time.Sleep(time.Second / subscription.ReportsPerSecond)
				streams.Write("events/0", "x")
				began := time.Now()
				if _, err := m.Ack(b.Context(), "s", r); err != nil {
					b.Fatal(err)
				}
				asking += time.Since(began)
			}
			b.ReportMetric(float64(asking)/float64(b.N), "ns/op")
		})
	}
}

// openPool returns a manager with the pull-wake subscription "s", which has so many idle links.
func openPool(b *testing.B, links int) (*subscription.Manager, *subscriptiontest.Streams) {
	b.Helper()
	metadata, streams := subscriptiontest.NewMetadata(), subscriptiontest.NewStreams()
	m, err := subscription.Open(metadata, streams, subscription.Options{Sender: subscriptiontest.NewEndpoint(), Feed: streams.Feed()})
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(m.Close)
	for i := range links {
		streams.Create(fmt.Sprint("events/", i))
	}
	config := wake.Config{Type: wake.PullWake, Pattern: "events/*", WakeStream: "wake"}
	if _, _, err := m.Create(context.Background(), "s", "", config); err != nil {
		b.Fatal(err)
	}
	return m, streams
}

func round(b *testing.B, m *subscription.Manager) {
	b.Helper()
	claim, err := m.Claim(context.Background(), "s", "worker", subscription.Terms{})
	if err != nil {
		b.Fatal(err)
	}
	_, err = m.Ack(context.Background(), "s", subscriptiontest.ReportOf(claim, true, subscription.Ack{
		Stream: "events/0", Offset: claim.Streams[0].Tail,
	}))
	if err != nil {
		b.Fatal(err)
	}
}
