package subscription_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/stream"
	"ursula/core/subscription"
	"ursula/core/subscription/keys"
	"ursula/core/subscription/subscriptiontest"
	"ursula/core/subscription/wake"
	"ursula/integration/lib/testtier"
)

func TestOnlyAClaimLetsALeaseOutlastItsToken(t *testing.T) {
	length := (10 * time.Minute).Milliseconds()
	subscriptiontest.Holding(t, subscription.Limits{}, subscription.Terms{LeaseTTL: &length, Closes: true}, func(h *subscriptiontest.Holder) {
		keep := func(d time.Duration) {
			for end := time.Now().Add(d); time.Now().Before(end); h.List() {
				time.Sleep(9 * time.Minute)
			}
		}
		describe := func() subscription.Description {
			synctest.Wait()
			d, err := h.Describe(h.T.Context(), "s")
			h.Check(err)
			return d
		}
		wantFenced := func(worker, wakeID string) {
			t.Helper()
			if _, err := h.Claim(h.T.Context(), "s", worker, subscription.Terms{WakeID: wakeID}); !errors.Is(err, wake.ErrFenced) {
				t.Errorf("%s claims %s: %v", worker, wakeID, err)
			}
		}
		keep(23 * time.Hour)
		time.Sleep(time.Second) // so that a renewal would show
		before := describe()
		wantFenced("other", h.Lease.WakeID)
		wantFenced("worker", "w_other")
		fresh, err := h.Claim(h.T.Context(), "s", "worker", subscription.Terms{WakeID: h.Lease.WakeID})
		h.Check(err)
		if after := describe(); !reflect.DeepEqual(after, before) {
			t.Errorf("the claim has changed %+v to %+v", before, after)
		}

		first := subscriptiontest.Holder{World: h.World, Lease: h.Lease}
		h.Lease = fresh
		keep(time.Hour)
		if _, err := first.Try(subscription.Report{List: true}); !errors.Is(err, keys.ErrTokenExpired) {
			t.Errorf("a list with the first token: %v", err)
		}
		h.Streams.Write("jobs/first", "y")
		h.Send(subscription.Report{Done: true})
		wantFenced("worker", h.Lease.WakeID)
		wantFenced("worker", describe().WakeID) // a wake that nobody has claimed
	})
}

func TestAListMissesNoStream(t *testing.T) {
	unreported := func(h *subscriptiontest.Holder, path string) {
		h.Deaf = true
		h.Streams.Write(path, "x")
		h.Deaf = false
	}
	for name, change := range map[string]func(h *subscriptiontest.Holder, path string){
		"append": func(h *subscriptiontest.Holder, path string) { h.Streams.Write(path, "x") },
		"gap":    func(h *subscriptiontest.Holder, path string) { unreported(h, path); h.Feed.Restored() },
		"crash":  func(h *subscriptiontest.Holder, path string) { unreported(h, path); h.Restart(0) },
		"term": func(h *subscriptiontest.Holder, path string) {
			unreported(h, path)
			h.Metadata.Hide()
			h.Check(h.Reload(h.T.Context()))
		},
		"unknown outcome": func(h *subscriptiontest.Holder, path string) {
			h.Streams.Write(path, "x")
			doubt(h.World, func() error { _, err := h.Try(subscription.Report{List: true}); return err })
		},
	} {
		t.Run(name, func(t *testing.T) {
			subscriptiontest.Holding(t, subscription.Limits{}, subscription.Terms{}, func(h *subscriptiontest.Holder) {
				h.List()
				h.Check(h.AddStreams(h.T.Context(), "s", []string{"named"}))
				for _, path := range []string{"named", "jobs/first", "jobs/new", "jobs/new"} {
					h.WantList("")
					h.WantList("")
					change(h, path)
					views := h.List()
					if subscriptiontest.PendingPaths(views) != path {
						t.Fatalf("the list is %+v, want %s", views, path)
					}
					h.Send(subscription.Report{Acks: subscriptiontest.Handled(views)})
				}
			})
		})
	}
}

func TestIdleLinksCostAWorkerNothing(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		const idle, lanes = 2000, 16
		w.Limits.Links = idle // so each changed stream may be one too many
		w.Restart(0)
		for i := range idle {
			w.Streams.Write(fmt.Sprint("jobs/", i), "x")
		}
		w.Pool("s", "jobs/*")
		w.Streams.Write("jobs/0", "x")
		h := w.Hold(subscription.Terms{})
		h.List()
		synctest.Wait()
		var scans atomic.Int64
		w.Metadata.Fail(func(operation, _ string) error {
			if operation == "list" {
				scans.Add(1)
			}
			return nil
		})
		const rounds = 20
		shown, reads := w.Streams.Shown(), w.Metadata.Reads()
		for round := range rounds {
			for i := range lanes {
				w.Streams.Write(fmt.Sprint("jobs/", round*lanes+i), "x")
			}
			views := h.List()
			var attempts []subscription.AttemptAt
			for _, view := range views {
				attempts = append(attempts, h.Running(view.Path, 1))
			}
			h.Send(subscription.Report{Attempts: attempts})
			h.Send(subscription.Report{Acks: subscriptiontest.Handled(views)})
			time.Sleep(400 * time.Millisecond)
		}
		shown, reads = w.Streams.Shown()-shown, w.Metadata.Reads()-reads
		if most := 5 * rounds * lanes; scans.Load() > 0 || shown > most || reads > most {
			t.Errorf("%d scans of all links; %d streams and %d records were read", scans.Load(), shown, reads)
		}
	})
}

func TestAListCostsTheSameHoweverManyStreamsArePending(t *testing.T) {
	const links, lanes = 6000, 8
	subscriptiontest.Holding(t, subscription.Limits{Links: links}, subscription.Terms{}, func(h *subscriptiontest.Holder) {
		path := func(i int) string { return fmt.Sprintf("jobs/%04d", i) }
		for i := range links + 100 {
			h.Streams.Write(path(i), "x")
			h.Streams.Close(path(i))
			if i%1000 == 0 {
				time.Sleep(time.Millisecond)
			}
		}
		h.List()
		h.List() // reads the links that the first has made
		views := h.List()
		synctest.Wait()
		h.Metadata.Fail(func(operation, key string) error {
			if operation == "list" && strings.HasPrefix(key, "link/") {
				t.Error("all links are read")
			}
			return nil
		})
		for round := 1; round <= 3; round++ {
			synctest.Wait()
			shown, reads := h.Streams.Shown(), h.Metadata.Reads()
			h.Streams.Delete(path(links - 10 - round))
			views = h.Send(subscription.Report{Acks: subscriptiontest.Handled(views[:lanes]), List: true}).List.Streams
			synctest.Wait()
			shown, reads = h.Streams.Shown()-shown, h.Metadata.Reads()-reads
			if most := subscription.MaxListed * 3 / 2; shown > most || reads > most {
				t.Errorf("%d streams and %d records were read", shown, reads)
			}
			if len(views) != subscription.MaxListed {
				t.Fatalf("the list has %d streams", len(views))
			}
			for i, view := range views {
				if want := path(round*lanes + i); view.Path != want {
					t.Fatalf("%s is listed in the place of %s", view.Path, want)
				}
			}
		}
	})
}

// slowScans makes each read of a stream take a time and then return an error, and counts these
// reads.
func slowScans(w *subscriptiontest.World, path string, took time.Duration, err error) *atomic.Int64 {
	scans := new(atomic.Int64)
	w.Streams.Fail(func(operation, read string) error {
		if operation != "tail" || read != path {
			return nil
		}
		scans.Add(1)
		time.Sleep(took)
		return err
	})
	return scans
}

func TestSlowScansLeaveAWorkerMostOfTheTime(t *testing.T) {
	for _, failure := range []error{nil, errors.New("timeout")} {
		subscriptiontest.Holding(t, subscription.Limits{}, subscription.Terms{LeaseTTL: new(int64(wake.MaxLeaseTTL))}, func(h *subscriptiontest.Holder) {
			h.List()
			h.List()
			scans := slowScans(h.World, "jobs/first", 5*time.Second, failure)
			for end := time.Now().Add(2 * time.Minute); time.Now().Before(end); time.Sleep(time.Second) {
				if _, err := h.Try(subscription.Report{List: true}); !errors.Is(err, failure) {
					h.Check(err)
				}
			}
			if n := scans.Load(); n < 2 || n > 3 {
				t.Errorf("%d scans that end with %v", n, failure)
			}
		})
	}
}

func TestAppendsToAStreamWithoutRoomLeavePausesBetweenScans(t *testing.T) {
	subscriptiontest.Holding(t, subscription.Limits{Links: 1}, subscription.Terms{}, func(h *subscriptiontest.Holder) {
		h.Send(subscription.Report{Done: true})
		synctest.Wait()
		scans := slowScans(h.World, "jobs/first", 100*time.Millisecond, nil)
		for range 200 {
			h.Streams.Write("jobs/waiting", "x")
			time.Sleep(10 * time.Millisecond)
		}
		if n := scans.Load(); n > 11 {
			t.Errorf("%d scans of 100 ms in 2 s", n)
		}
		h.Streams.Close("jobs/first")
		if time.Sleep(time.Second); h.MustDescribe("s").Phase != wake.Waking {
			t.Error("there is room, and no wake")
		}
	})
}

// The worker commits whenever the driver is about to, so the driver would never succeed.
func TestABusyWorkerLinksTheStreamsThatAListingFinds(t *testing.T) {
	subscriptiontest.Holding(t, subscription.Limits{}, subscription.Terms{}, func(h *subscriptiontest.Holder) {
		h.List()
		var acking atomic.Bool
		h.Metadata.Fail(func(operation, _ string) error {
			if operation == "commit" && acking.CompareAndSwap(false, true) {
				_, _ = h.Try(subscription.Report{})
				acking.Store(false)
			}
			return nil
		})
		h.Deaf = true
		h.Streams.Write("jobs/a", "x")
		h.Feed.Restored()
		h.WantFailure("")
		h.Metadata.Fail(nil)
		h.WantList("jobs/a")
	})
}

// One lease serves many more jobs than there is room for links, some of them empty, while reads and
// commits fail, reports are lost and the driver restarts. Each is listed, and none is after its ack
// was confirmed.
func TestOneLeaseServesAllJobsWhateverFails(t *testing.T) {
	testtier.Slow(t)
	for seed := range testtier.Seeds(30) {
		limits := subscription.Limits{Links: 6, Hints: 5}
		subscriptiontest.Holding(t, limits, subscription.Terms{Closes: true, LeaseTTL: new(int64(wake.MaxLeaseTTL))}, func(h *subscriptiontest.Holder) {
			c := &chaos{World: h.World, random: rand.New(rand.NewPCG(seed, 2))}
			if seed%2 == 1 {
				h.Metadata.LagAtRandom(seed)
			}
			h.Metadata.Fail(func(string, string) error { return c.fault(29) })
			h.Streams.Fail(func(string, string) error { return c.fault(17) })
			c.faulty.Store(true)
			created, confirmed := 0, make(map[string]bool)
			var acks []subscription.Ack
			work := func() {
				p, err := h.Try(subscription.Report{Acks: acks, List: true})
				if errors.Is(err, wake.ErrFenced) || errors.Is(err, wake.ErrInvalidOffset) {
					t.Fatalf("seed %d: %v", seed, err)
				} else if err != nil {
					return
				}
				for _, ack := range acks {
					confirmed[ack.Stream] = true
				}
				for _, view := range p.List.Streams {
					if confirmed[view.Path] {
						t.Fatalf("seed %d: %s is listed after its ack", seed, view.Path)
					}
				}
				acks = subscriptiontest.Handled(slices.DeleteFunc(p.List.Streams, func(view subscription.StreamView) bool { return !view.Closed }))
			}
			for range 150 {
				switch n := c.random.IntN(20); {
				case n < 6:
					for range c.random.IntN(9) {
						h.Streams.Create(subscriptiontest.JobPath(created))
						h.Streams.Change(subscriptiontest.JobPath(created), func(info *stream.Info) { info.Tail, info.Closed = uint64(created%2), true })
						created++
					}
				case n < 15:
					work()
				case n < 19:
					time.Sleep(time.Duration(c.random.IntN(1500)) * time.Millisecond)
				default:
					c.crash()
				}
			}
			c.faulty.Store(false)
			for range created {
				time.Sleep(400 * time.Millisecond)
				work()
			}
			if h.WantFailure(""); len(confirmed) != created {
				t.Errorf("seed %d: %d of %d jobs were done", seed, len(confirmed), created)
			}
			if h.Send(subscription.Report{Done: true}).NextWake {
				t.Errorf("seed %d: a wake follows", seed)
			}
		})
	}
}
