package subscription_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"ursula/core/subscription"
	"ursula/core/subscription/subscriptiontest"
	"ursula/core/subscription/wake"
)

// slowListing makes each step of a listing take a second, and counts the steps.
func slowListing(j *subscriptiontest.Jobs) *atomic.Int64 {
	steps := new(atomic.Int64)
	j.Streams.Fail(func(operation, _ string) error {
		if operation != "each" {
			return nil
		}
		if time.Sleep(time.Second); steps.Add(1) == 2 {
			return errors.New("no leader")
		}
		return nil
	})
	return steps
}

// createBriefly asks for the subscription, and gives up before a step of slowListing has ended.
func createBriefly(j *subscriptiontest.Jobs, pattern string) error {
	ctx, cancel := context.WithTimeout(j.T.Context(), 300*time.Millisecond)
	defer cancel()
	_, _, err := j.Create(ctx, "s", subscriptiontest.BaseURL, wake.Config{Type: wake.PullWake, Pattern: pattern, WakeStream: "wake/pool", LeaseTTL: 10_000})
	return err
}

// retryCreation repeats createBriefly after each timeout, with a pause.
func retryCreation(j *subscriptiontest.Jobs) (err error) {
	for range 20 {
		if err = createBriefly(j, "jobs/*"); !errors.Is(err, context.DeadlineExceeded) {
			break
		}
		time.Sleep(1500 * time.Millisecond)
	}
	return err
}

func TestCreationSucceedsForAClientThatRetries(t *testing.T) {
	subscriptiontest.WithHistory(t, 2000, subscription.Limits{}, func(j *subscriptiontest.Jobs) {
		j.Streams.Create("wake/pool")
		steps := slowListing(j)
		j.WantErr(createBriefly(j, "jobs/*"), context.DeadlineExceeded)
		time.Sleep(time.Second)
		j.Streams.Write("jobs/0", "x") // behind the cursor
		j.Check(retryCreation(j))
		time.Sleep(5 * time.Second)
		j.Drain()
		j.WantDoneOnce(1)
		if steps.Load() > 8 { // four pages, the failure, and listings of the changes
			j.T.Errorf("%d steps", steps.Load())
		}
	})
}

// The client may have lost its permission, and the operator who revoked it would find nothing to
// delete.
func TestACreationCommitsOnlyForARequest(t *testing.T) {
	for _, retries := range []bool{false, true} {
		subscriptiontest.WithHistory(t, 1100, subscription.Limits{}, func(j *subscriptiontest.Jobs) {
			j.Streams.Create("wake/pool")
			slowListing(j)
			j.WantErr(createBriefly(j, "jobs/*"), context.DeadlineExceeded)
			time.Sleep(time.Minute)
			j.Streams.Write("jobs/0", "x")
			if !retries {
				time.Sleep(10 * time.Minute)
			}
			_, err := j.Describe(j.T.Context(), "s")
			if j.WantErr(err, subscription.ErrNotFound); !retries {
				return
			}
			j.Check(createBriefly(j, "jobs/*")) // too brief to list again
			time.Sleep(10 * time.Second)
			j.Drain()
			j.WantDoneOnce(1)
		})
	}
}

// With the smaller budget a listing takes the overdraft. Two of them fill the larger one.
func TestAnAbandonedCreationYieldsItsMemory(t *testing.T) {
	config := wake.Config{Type: wake.PullWake, Pattern: "jobs/*", WakeStream: "wake/pool", LeaseTTL: 10_000}
	for work, abandoned := range map[int64][]string{4 << 20: {"a"}, 9 << 20: {"a", "b"}} {
		subscriptiontest.WithHistory(t, 10, subscription.Limits{Work: work}, func(j *subscriptiontest.Jobs) {
			j.Streams.Fail(func(string, string) error { time.Sleep(time.Second); return nil })
			for _, id := range abandoned {
				ctx, cancel := context.WithTimeout(j.T.Context(), 300*time.Millisecond)
				_, _, err := j.Create(ctx, id, subscriptiontest.BaseURL, config)
				cancel()
				j.WantErr(err, context.DeadlineExceeded)
			}
			time.Sleep(30 * time.Second)
			j.Streams.Fail(func(string, string) error { return nil })
			for _, id := range append([]string{"other"}, abandoned...) {
				if _, created, err := j.Create(j.T.Context(), id, subscriptiontest.BaseURL, config); !created || err != nil {
					j.T.Errorf("%d bytes, %s: created is %t: %v", work, id, created, err)
				}
			}
		})
	}
}

func TestAClientThatRetriesLearnsOfARefusal(t *testing.T) {
	subscriptiontest.WithHistory(t, 1100, subscription.Limits{Links: 1}, func(j *subscriptiontest.Jobs) {
		j.Streams.Create("jobs/y")
		j.Streams.Create("jobs/z")
		slowListing(j)
		j.WantErr(createBriefly(j, "jobs/*"), context.DeadlineExceeded)
		time.Sleep(time.Minute)
		j.WantErr(createBriefly(j, "jobs/*"), subscription.ErrLimit)
		j.Streams.Delete("jobs/z")
		j.Check(retryCreation(j))
	})
}

func TestAnAbandonedCreationEnds(t *testing.T) {
	for name, abandon := range map[string]func(*subscriptiontest.Jobs){
		"deleted": func(j *subscriptiontest.Jobs) { j.Check(j.Delete(j.T.Context(), "s")) },
		"replaced": func(j *subscriptiontest.Jobs) {
			_, _, err := j.Create(j.T.Context(), "s", subscriptiontest.BaseURL, wake.Config{Type: wake.PullWake, Pattern: "other/*", WakeStream: "wake/pool", LeaseTTL: 10_000})
			j.Check(err)
		},
		"left": func(*subscriptiontest.Jobs) {},
	} {
		subscriptiontest.WithHistory(t, 1100, subscription.Limits{}, func(j *subscriptiontest.Jobs) {
			step := time.Second
			if name == "left" {
				step = time.Minute
			}
			j.Streams.Fail(func(string, string) error { time.Sleep(step + time.Millisecond); return nil })
			j.WantErr(createBriefly(j, "jobs/*"), context.DeadlineExceeded)
			abandon(j)
			time.Sleep(10 * time.Minute)
			if d, err := j.Describe(j.T.Context(), "s"); d.Config.Pattern == "jobs/*" || (err == nil) != (name == "replaced") {
				j.T.Errorf("%s: the pattern is %q: %v", name, d.Config.Pattern, err)
			}
		})
	}
}

// The deletion reaches the new leader, which knows nothing of the creation.
func TestAFormerLeadersCreationDoesNotUndoADeletion(t *testing.T) {
	for _, leadsAgain := range []bool{false, true} {
		subscriptiontest.WithHistory(t, 1100, subscription.Limits{}, func(j *subscriptiontest.Jobs) {
			slowListing(j)
			j.WantErr(createBriefly(j, "jobs/*"), context.DeadlineExceeded)
			j.Metadata.Hide(subscription.Home("s"))
			leader, err := subscription.Open(j.Metadata, j.Streams, subscription.Options{Sender: j.Endpoint, Feed: j.Feed})
			j.Check(err)
			defer leader.Close()
			j.Check(leader.Delete(j.T.Context(), "s"))
			if leadsAgain {
				j.Metadata.Hide()
			}
			time.Sleep(time.Minute)
			_, err = j.Describe(j.T.Context(), "s")
			j.WantErr(err, subscription.ErrNotFound)
		})
	}
}

// The server may not notice that a client has given up, so the request can still be waiting.
func TestADeletionEndsACreationThatARequestWaitsFor(t *testing.T) {
	subscriptiontest.WithHistory(t, 1100, subscription.Limits{}, func(j *subscriptiontest.Jobs) {
		slowListing(j)
		ended := make(chan error, 1)
		go func() {
			_, _, err := j.Create(j.T.Context(), "s", subscriptiontest.BaseURL, wake.Config{Type: wake.PullWake, Pattern: "jobs/*", WakeStream: "wake/pool", LeaseTTL: 10_000})
			ended <- err
		}()
		time.Sleep(100 * time.Millisecond)
		j.Check(j.Delete(j.T.Context(), "s"))
		j.WantErr(<-ended, subscription.ErrNotFound)
		time.Sleep(time.Minute)
		_, err := j.Describe(j.T.Context(), "s")
		j.WantErr(err, subscription.ErrNotFound)
	})
}

func TestARetriedCreationObeysTheLimit(t *testing.T) {
	subscriptiontest.WithHistory(t, 10, subscription.Limits{Subscriptions: 1}, func(j *subscriptiontest.Jobs) {
		j.Streams.Fail(func(string, string) error { time.Sleep(time.Minute); return nil })
		j.WantErr(createBriefly(j, "jobs/*"), context.DeadlineExceeded)
		j.Streams.Fail(func(string, string) error { return nil })
		_, _, err := j.Create(j.T.Context(), "other", subscriptiontest.BaseURL, wake.Config{Type: wake.PullWake, Pattern: "other/*", WakeStream: "wake/pool", LeaseTTL: 10_000})
		j.Check(err)
		time.Sleep(90 * time.Second)
		j.WantErr(createBriefly(j, "jobs/*"), subscription.ErrLimit)
	})
}
