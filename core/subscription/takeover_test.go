package subscription_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/subscription"
	"ursula/core/subscription/subscriptiontest"
	"ursula/core/subscription/wake"
)

// seat is what one of three nodes knows: the same metadata entries, and whether it leads them.
type seat struct {
	*subscription.Manager
	*subscriptiontest.Metadata
	leads bool
}

// Term implements subscription.Metadata.
func (s *seat) Term(string) uint64 {
	if s.leads {
		return 1
	}
	return 0
}

// ListAll implements subscription.Metadata.
func (s *seat) ListAll(ctx context.Context, prefix string, visit subscription.Visit) error {
	if !s.leads {
		return nil
	}
	return s.Metadata.ListAll(ctx, prefix, visit)
}

// trio are three nodes, the third of which leads. The first takes the second for the
// leader until that one refuses.
type trio struct {
	seats    [3]*seat
	streams  *subscriptiontest.Streams
	endpoint *subscriptiontest.Endpoint
	asked    int // index of the presumed leader
	refusals int
}

func newTrio(t *testing.T) *trio {
	t.Helper()
	c := &trio{streams: subscriptiontest.NewStreams(), endpoint: subscriptiontest.NewEndpoint(), asked: 1}
	metadata := subscriptiontest.NewMetadata()
	for i := range c.seats {
		s := &seat{Metadata: metadata, leads: i == 2}
		m, err := subscription.Open(s, c.streams, subscription.Options{Sender: c.endpoint, Feed: c.streams.Feed(), Log: subscriptiontest.Logger(t), HandOver: c.handOver})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(m.Close)
		s.Manager, c.seats[i] = m, s
		if err := m.Reload(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	return c
}

func (c *trio) handOver(ctx context.Context, id string) error {
	err := c.seats[c.asked].TakeOver(ctx, id)
	if errors.Is(err, subscription.ErrElsewhere) {
		c.refusals++
		c.asked = 2
	}
	return err
}

// deliver wants a wake of that generation, and acknowledges it.
func (c *trio) deliver(t *testing.T, generation uint64) {
	t.Helper()
	synctest.Wait()
	d := c.endpoint.Poll()
	if d == nil || d.Generation != generation {
		t.Fatalf("after %d refusals the delivery is %v, want generation %d", c.refusals, d, generation)
	}
	d.Answer(true, nil)
	synctest.Wait()
}

// A subscription is made by a node that has just lost the lead, and takes another for
// its successor that does not have it either. That one says so, and the node asks until
// it finds who leads, which then finds also what was written meanwhile.
func TestWhoIsAskedMayNotLeadEither(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTrio(t)
		if _, _, err := c.seats[0].Create(t.Context(), "s", subscriptiontest.BaseURL, wake.Config{
			Type: wake.Webhook, Pattern: "events/*", WebhookURL: "https://worker.example/hook", LeaseTTL: 10_000,
		}); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		c.streams.Write("events/a", "1") // nobody follows it yet
		time.Sleep(2 * time.Second)
		c.deliver(t, 1)
		c.streams.Write("events/a", "2")
		c.deliver(t, 2)
		if c.refusals != 1 {
			t.Errorf("%d refusals, want one", c.refusals)
		}
	})
}

// changeElsewhere has another node serve a request, and stop before it has told the driver.
func changeElsewhere(w *subscriptiontest.World, request func(*subscription.Manager) error) {
	w.T.Helper()
	other, err := subscription.Open(follower{w.Metadata}, w.Streams, subscription.Options{Sender: w.Endpoint, Feed: w.Feed})
	w.Check(err)
	defer other.Close()
	w.Check(request(other))
}

// follower is the metadata of a node that leads nothing.
type follower struct{ subscription.Metadata }

func (follower) Term(string) uint64 { return 0 }

func TestChangesThatAreNeverHandedOverAreFound(t *testing.T) {
	add := func(w *subscriptiontest.World) {
		changeElsewhere(w, func(m *subscription.Manager) error { return m.AddStreams(w.T.Context(), "s", []string{"added"}) })
	}
	for name, change := range map[string]func(*subscriptiontest.World){
		"creation": func(w *subscriptiontest.World) {
			changeElsewhere(w, func(m *subscription.Manager) error {
				_, _, err := m.Create(w.T.Context(), "s", subscriptiontest.BaseURL, wake.Config{Type: wake.PullWake, Pattern: "added", WakeStream: "wake/pool"})
				return err
			})
		},
		"stream": func(w *subscriptiontest.World) {
			w.Pull("s", "events/*")
			add(w)
		},
		"stream during a wake": func(w *subscriptiontest.World) {
			w.Pull("s", "events/*")
			w.Streams.Write("events/a", "1")
			synctest.Wait()
			add(w)
			changeElsewhere(w, func(m *subscription.Manager) error {
				c, err := m.Claim(w.T.Context(), "s", "worker", subscription.Terms{})
				w.Check(err)
				_, err = m.Ack(w.T.Context(), "s", subscriptiontest.ReportOf(c, true, w.AckAt("events/a", 1)))
				return err
			})
		},
	} {
		t.Run(name, func(t *testing.T) {
			subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
				w.Streams.Create("wake/pool")
				change(w)
				before := subscriptiontest.WakeEvents(w)
				w.Streams.Write("added", "1")
				if time.Sleep(time.Minute); subscriptiontest.WakeEvents(w) == before {
					w.T.Error("no worker is woken")
				}
			})
		})
	}
}

func TestADeletionThatIsNeverHandedOverIsFound(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		w.Pool("s", "events/*")
		changeElsewhere(w, func(m *subscription.Manager) error { return m.Delete(t.Context(), "s") })
		time.Sleep(time.Minute)
		if synctest.Wait(); w.Stats().Driven != 0 {
			t.Errorf("%d subscriptions are driven", w.Stats().Driven)
		}
	})
}

func TestASuccessorThatIsNeverHandedOverHasAllItsStreamsChecked(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		w.Pool("s", "", "old")
		changeElsewhere(w, func(m *subscription.Manager) error {
			w.Check(m.Delete(w.T.Context(), "s"))
			_, _, err := m.Create(w.T.Context(), "s", subscriptiontest.BaseURL, wake.Config{Type: wake.PullWake, Streams: []string{"new"}, WakeStream: "wake/pool"})
			return err
		})
		w.Streams.Write("new", "1") // nobody follows it yet
		w.Streams.Write("old", "1") // the driver finds the successor
		if time.Sleep(time.Minute); subscriptiontest.WakeEvents(w) == 0 {
			w.T.Error("no worker is woken")
		}
	})
}
