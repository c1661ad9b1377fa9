package subscription_test

import (
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/stream"
	"ursula/core/subscription"
	"ursula/core/subscription/subscriptiontest"
	"ursula/core/subscription/wake"
)

// freeze keeps the node's replica in its current state, like that of a deposed leader.
func freeze(w *subscriptiontest.World) {
	synctest.Wait()
	stale := w.Metadata.Snapshot()
	w.Metadata.SetReplica(func() subscription.Entries { return stale })
}

// withJob runs a test with the subscription "s", which has a wake for "jobs/a".
func withJob(t *testing.T, test func(*subscriptiontest.World)) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		w.Pool("s", "jobs/*")
		w.Streams.Write("jobs/a", "123")
		synctest.Wait()
		test(w)
	})
}

func TestAStaleRecordRefusesNoClaim(t *testing.T) {
	withJob(t, func(w *subscriptiontest.World) {
		first := w.MustClaim("s", "first")
		freeze(w)
		w.Check(w.Release(w.T.Context(), "s", subscriptiontest.ReportOf(first, true)))
		w.MustClaim("s", "second")
	})
}

func TestAStaleRecordGivesNoSecondLease(t *testing.T) {
	withJob(t, func(w *subscriptiontest.World) {
		freeze(w)
		w.MustClaim("s", "first")
		c, err := w.Claim(w.T.Context(), "s", "second", subscription.Terms{})
		if _, held := errors.AsType[*wake.HeldError](err); !held || c.Token != "" {
			t.Errorf("%+v, %v", c, err)
		}
	})
}

func TestAStaleRecordFencesNoHolder(t *testing.T) {
	withJob(t, func(w *subscriptiontest.World) {
		freeze(w)
		w.Finish("s", w.MustClaim("s", "worker"))
		w.WantLinks("s", "jobs/a glob 3")
	})
}

func TestAStaleRecordServesNoFormerHolder(t *testing.T) {
	withJob(t, func(w *subscriptiontest.World) {
		former := w.MustClaim("s", "former")
		freeze(w)
		w.Check(w.Release(w.T.Context(), "s", subscriptiontest.ReportOf(former, true)))
		w.MustClaim("s", "next")
		_, err := w.Ack(w.T.Context(), "s", subscriptiontest.ReportOf(former, false, w.AckAt("jobs/a", 3)))
		w.WantErr(err, wake.ErrFenced)
		w.WantLinks("s", "jobs/a glob 0")
		c, err := w.Claim(w.T.Context(), "s", "former", subscription.Terms{WakeID: former.WakeID})
		if w.WantErr(err, wake.ErrFenced); c.Token != "" {
			t.Error("the former holder gets a fresh token")
		}
	})
}

func TestStaleLinksHideNoWork(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		w.Pool("s", "", "a")
		freeze(w)
		w.Streams.Create("b")
		w.Check(w.AddStreams(w.T.Context(), "s", []string{"b"}))
		synctest.Wait()
		w.Streams.Write("b", "1")
		if events := subscriptiontest.WakeEvents(w); events != 1 {
			t.Errorf("%d wake events", events)
		}
		w.MustClaim("s", "worker")
	})
}

// The version of the record must not vouch for links and marks from an earlier state.
func TestAReplicaThatGoesBackRepeatsNoWork(t *testing.T) {
	for _, closed := range []bool{false, true} { // a mark replaces the link of a closed stream
		for fresh := range int32(4) {
			withJob(t, func(w *subscriptiontest.World) {
				old := w.Metadata.Snapshot()
				if closed {
					w.Streams.Close("jobs/a")
				}
				w.Finish("s", w.MustClaim("s", "worker"))
				w.Streams.Write("jobs/b", "1")
				synctest.Wait()
				w.Streams.Change("jobs/a", func(*stream.Info) {}) // the claim looks at it again
				synctest.Wait()
				var peeks atomic.Int32
				w.Metadata.SetReplica(func() subscription.Entries {
					if peeks.Add(1) > fresh {
						return old
					}
					return w.Metadata.Snapshot()
				})
				if got := subscriptiontest.PendingPaths(w.MustClaim("s", "worker").Streams); got != "jobs/b" {
					t.Errorf("closed %v, after %d fresh reads: %q are pending", closed, fresh, got)
				}
			})
		}
	}
}

func TestAStaleRecordDeliversNoWakeThatHasEnded(t *testing.T) {
	withJob(t, func(w *subscriptiontest.World) {
		freeze(w)
		w.Finish("s", w.MustClaim("s", "worker"))
		time.Sleep(5 * time.Minute)
		if events := subscriptiontest.WakeEvents(w); events != 1 {
			t.Errorf("%d wake events", events)
		}
	})
}

// During a lease, the driver reads the patterns once after a change.
func TestStaleLinksLeaveNoStreamUnfollowed(t *testing.T) {
	subscriptiontest.Holding(t, subscription.Limits{}, subscription.Terms{}, func(h *subscriptiontest.Holder) {
		h.Streams.Create("named")
		h.List()
		freeze(h.World)
		h.Check(h.AddStreams(h.T.Context(), "s", []string{"named"}))
		synctest.Wait()
		h.Metadata.SetReplica(nil)
		h.WantList("")
		h.WantList("")
		h.Streams.Write("named", "1")
		h.WantList("named")
	})
}

func TestNothingIsRefusedWithoutTheLeader(t *testing.T) {
	errCutOff := errors.New("no leader")
	withJob(t, func(w *subscriptiontest.World) {
		c := w.MustClaim("s", "worker")
		w.Finish("s", c)
		synctest.Wait()
		w.Metadata.Fail(func(_, key string) error {
			if key == subscription.Home("s") {
				return errCutOff
			}
			return nil
		})
		_, claim := w.Claim(w.T.Context(), "s", "worker", subscription.Terms{})
		_, ack := w.Ack(w.T.Context(), "s", subscriptiontest.ReportOf(c, true))
		for _, err := range []error{claim, ack, w.RemoveStream(w.T.Context(), "s", "unknown")} {
			if !errors.Is(err, errCutOff) || errors.Is(err, wake.ErrNoPending) || errors.Is(err, wake.ErrFenced) {
				t.Errorf("error %v, want only %v", err, errCutOff)
			}
		}
	})
}

func TestAStaleOrphanDoesNotEraseItsSuccessor(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		id := stream.SubscriptionID("acme", "s")
		w.Metadata.SetBucket("acme", 1)
		w.Pull(id, "jobs/*")
		freeze(w)
		w.Metadata.SetBucket("acme", 2)
		w.Pull(id, "jobs/*")
		w.Streams.Write("/acme/jobs/a", "1")
		synctest.Wait()
		w.MustClaim(id, "worker")
	})
}
