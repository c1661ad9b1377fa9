package state_test

import (
	"slices"
	"testing"

	"ursula/core/stream"
	"ursula/core/subscription"
	"ursula/core/subscription/subscriptiontest"
)

// Reads accept any incarnation at position 0. A report must not, because it is about one stream.
func TestALateAttemptAtTheStartSparesTheNextStream(t *testing.T) {
	subscriptiontest.Holding(t, subscription.Limits{}, subscription.Terms{}, func(h *subscriptiontest.Holder) {
		h.Streams.Write("jobs/a", "x")
		h.WantList("jobs/a")
		late := h.Attempt("jobs/a", 0, subscription.Attempt{Count: 4, Error: "the job fails"})
		h.Streams.Delete("jobs/a")
		h.Streams.Write("jobs/a", "y")
		h.WantList("jobs/a")

		p := h.Send(subscription.Report{Attempts: []subscription.AttemptAt{late}, List: true})
		if views := p.List.Streams; !slices.Equal(p.Stale, []string{"jobs/a"}) || len(views) != 1 || views[0].Attempt != nil {
			t.Errorf("%+v, stale: %q", views, p.Stale)
		}
		p = h.Send(subscription.Report{Attempts: []subscription.AttemptAt{h.Running("jobs/a", 0)}})
		if len(p.Stale) > 0 {
			t.Error("an attempt of the new stream is stale")
		}
	})
}

func TestARepeatedAckOfAnEmptyStreamSparesTheNextClose(t *testing.T) {
	subscriptiontest.Holding(t, subscription.Limits{}, subscription.Terms{Closes: true}, func(h *subscriptiontest.Holder) {
		h.Streams.Create("jobs/a")
		h.Streams.Close("jobs/a")
		r := subscription.Report{Acks: subscriptiontest.Handled(h.List()), List: true}
		h.Streams.Delete("jobs/a")
		h.Streams.Create("jobs/a")
		h.Streams.Close("jobs/a")
		for range 2 {
			if got := subscriptiontest.PendingPaths(h.Send(r).List.Streams); got != "jobs/a" {
				t.Errorf("pending: %q, want the close of the new stream", got)
			}
		}
		h.Send(subscription.Report{Acks: subscriptiontest.Handled(h.List())})
		h.WantList("")
	})
}

// starts returns the ways in which a stream gets the incarnation of its position 0.
func starts() map[string]*stream.OffsetHistory {
	return map[string]*stream.OffsetHistory{
		"plain":    nil,
		"fork":     {To: 0, Incarnation: 777},
		"restored": {To: stream.MaxOffset, Incarnation: 999},
		"legacy":   stream.LegacyHistory(),
	}
}

// createEmpty creates jobs/a without bytes, and closes it.
func createEmpty(h *subscriptiontest.Holder, history *stream.OffsetHistory) {
	h.Streams.Create("jobs/a")
	h.Streams.Change("jobs/a", func(info *stream.Info) { info.History = history })
	h.Streams.Close("jobs/a")
}

// nextLease ends the lease, and returns a new one that has not asked for a list.
func nextLease(h *subscriptiontest.Holder) *subscriptiontest.Holder {
	h.Send(subscription.Report{Done: true})
	return h.Hold(subscription.Terms{Closes: true})
}

func TestAnAckOfAnEmptyStreamSparesItsSuccessorBeforeAList(t *testing.T) {
	successors := map[string]func(*subscriptiontest.Holder){
		"closed": func(h *subscriptiontest.Holder) { createEmpty(h, nil) },
		"open":   func(h *subscriptiontest.Holder) { h.Streams.Write("jobs/a", "y") },
		"fork":   func(h *subscriptiontest.Holder) { createEmpty(h, starts()["fork"]) },
	}
	for start, history := range starts() {
		for successor, create := range successors {
			t.Run(start+"/"+successor, func(t *testing.T) {
				subscriptiontest.Holding(t, subscription.Limits{}, subscription.Terms{Closes: true}, func(h *subscriptiontest.Holder) {
					createEmpty(h, history)
					h = nextLease(h)
					acks := subscriptiontest.Handled(h.Lease.Streams)
					h.Streams.Delete("jobs/a")
					create(h)
					h.Send(subscription.Report{Acks: acks})
					h.WantList("jobs/a")
				})
			})
		}
	}
}

func TestAnAckOfAnEmptyStreamSparesItsSuccessorInTheNextLease(t *testing.T) {
	subscriptiontest.Holding(t, subscription.Limits{}, subscription.Terms{Closes: true}, func(h *subscriptiontest.Holder) {
		createEmpty(h, nil)
		acks := subscriptiontest.Handled(h.List())
		h.Streams.Delete("jobs/a")
		createEmpty(h, nil)
		h = nextLease(h)
		h.Send(subscription.Report{Acks: acks})
		h.WantList("jobs/a")
	})
}

func TestReportsAtAStreamsOwnStartAreAccepted(t *testing.T) {
	for start, history := range starts() {
		for _, form := range []string{"cursor", "tail", "zero"} {
			t.Run(start+"/"+form, func(t *testing.T) {
				subscriptiontest.Holding(t, subscription.Limits{}, subscription.Terms{Closes: true}, func(h *subscriptiontest.Holder) {
					h.Streams.Create("jobs/a")
					h.List() // the cursor keeps this incarnation, as it does through a restore
					h.Streams.Change("jobs/a", func(info *stream.Info) { info.History = history })
					h.Streams.Close("jobs/a")
					view := h.List()[0]
					offset := map[string]string{"cursor": view.Acked, "tail": view.Tail, "zero": stream.Offset{}.String()}[form]

					attempt := subscription.AttemptAt{Stream: "jobs/a", Offset: offset, Count: 1, Running: true}
					if p := h.Send(subscription.Report{Attempts: []subscription.AttemptAt{attempt}}); len(p.Stale) > 0 {
						t.Errorf("the attempt at %s is stale", offset)
					}
					h.Send(subscription.Report{Acks: []subscription.Ack{{Stream: "jobs/a", Offset: offset, Closed: true}}})
					h.WantList("")
				})
			})
		}
	}
}
