package subscription_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"ursula/core/subscription"
	"ursula/core/subscription/wake"
)

// slowListing makes each step of a listing take a second, and counts the steps.
func (j *jobs) slowListing() *atomic.Int64 {
	steps := new(atomic.Int64)
	j.streams.Fail(func(operation, _ string) error {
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
func (j *jobs) createBriefly(pattern string) error {
	ctx, cancel := context.WithTimeout(j.t.Context(), 300*time.Millisecond)
	defer cancel()
	_, _, err := j.Create(ctx, "s", base, wake.Config{Type: wake.PullWake, Pattern: pattern, WakeStream: "wake/pool", LeaseTTL: 10_000})
	return err
}

// retryCreation repeats createBriefly after each timeout, with a pause.
func (j *jobs) retryCreation() (err error) {
	for range 20 {
		if err = j.createBriefly("jobs/*"); !errors.Is(err, context.DeadlineExceeded) {
			break
		}
		time.Sleep(1500 * time.Millisecond)
	}
	return err
}

func TestCreationSucceedsForAClientThatRetries(t *testing.T) {
	withHistory(t, 2000, subscription.Limits{}, func(j *jobs) {
		j.streams.Create("wake/pool")
		steps := j.slowListing()
		j.wantErr(j.createBriefly("jobs/*"), context.DeadlineExceeded)
		time.Sleep(time.Second)
		j.streams.Write("jobs/0", "x") // behind the cursor
		j.check(j.retryCreation())
		time.Sleep(5 * time.Second)
		j.drain()
		j.wantDoneOnce(1)
		if steps.Load() > 8 { // four pages, the failure, and listings of the changes
			j.t.Errorf("%d steps", steps.Load())
		}
	})
}

// The client may have lost its permission, and the operator who revoked it would find nothing to delete.
func TestACreationCommitsOnlyForARequest(t *testing.T) {
	for _, retries := range []bool{false, true} {
		withHistory(t, 1100, subscription.Limits{}, func(j *jobs) {
			j.streams.Create("wake/pool")
			j.slowListing()
			j.wantErr(j.createBriefly("jobs/*"), context.DeadlineExceeded)
			time.Sleep(time.Minute)
			j.streams.Write("jobs/0", "x")
			if !retries {
				time.Sleep(10 * time.Minute)
			}
			_, err := j.Describe(j.t.Context(), "s")
			if j.wantErr(err, subscription.ErrNotFound); !retries {
				return
			}
			j.check(j.createBriefly("jobs/*")) // too brief to list again
			time.Sleep(10 * time.Second)
			j.drain()
			j.wantDoneOnce(1)
		})
	}
}

// With the smaller budget a listing takes the overdraft. Two of them fill the larger one.
func TestAnAbandonedCreationYieldsItsMemory(t *testing.T) {
	config := wake.Config{Type: wake.PullWake, Pattern: "jobs/*", WakeStream: "wake/pool", LeaseTTL: 10_000}
	for work, abandoned := range map[int64][]string{4 << 20: {"a"}, 9 << 20: {"a", "b"}} {
		withHistory(t, 10, subscription.Limits{Work: work}, func(j *jobs) {
			j.streams.Fail(func(string, string) error { time.Sleep(time.Second); return nil })
			for _, id := range abandoned {
				ctx, cancel := context.WithTimeout(j.t.Context(), 300*time.Millisecond)
				_, _, err := j.Create(ctx, id, base, config)
				cancel()
				j.wantErr(err, context.DeadlineExceeded)
			}
			time.Sleep(30 * time.Second)
			j.streams.Fail(func(string, string) error { return nil })
			for _, id := range append([]string{"other"}, abandoned...) {
				if _, created, err := j.Create(j.t.Context(), id, base, config); !created || err != nil {
					j.t.Errorf("%d bytes, %s: created is %t: %v", work, id, created, err)
				}
			}
		})
	}
}

func TestAClientThatRetriesLearnsOfARefusal(t *testing.T) {
	withHistory(t, 1100, subscription.Limits{Links: 1}, func(j *jobs) {
		j.streams.Create("jobs/y")
		j.streams.Create("jobs/z")
		j.slowListing()
		j.wantErr(j.createBriefly("jobs/*"), context.DeadlineExceeded)
		time.Sleep(time.Minute)
		j.wantErr(j.createBriefly("jobs/*"), subscription.ErrLimit)
		j.streams.Delete("jobs/z")
		j.check(j.retryCreation())
	})
}

func TestAnAbandonedCreationEnds(t *testing.T) {
	for name, abandon := range map[string]func(*jobs){
		"deleted": func(j *jobs) { j.check(j.Delete(j.t.Context(), "s")) },
		"replaced": func(j *jobs) {
			_, _, err := j.Create(j.t.Context(), "s", base, wake.Config{Type: wake.PullWake, Pattern: "other/*", WakeStream: "wake/pool", LeaseTTL: 10_000})
			j.check(err)
		},
		"left": func(*jobs) {},
	} {
		withHistory(t, 1100, subscription.Limits{}, func(j *jobs) {
			step := time.Second
			if name == "left" {
				step = time.Minute
			}
			j.streams.Fail(func(string, string) error { time.Sleep(step + time.Millisecond); return nil })
			j.wantErr(j.createBriefly("jobs/*"), context.DeadlineExceeded)
			abandon(j)
			time.Sleep(10 * time.Minute)
			if d, err := j.Describe(j.t.Context(), "s"); d.Config.Pattern == "jobs/*" || (err == nil) != (name == "replaced") {
				j.t.Errorf("%s: the pattern is %q: %v", name, d.Config.Pattern, err)
			}
		})
	}
}

// The deletion reaches the new leader, which knows nothing of the creation.
func TestAFormerLeadersCreationDoesNotUndoADeletion(t *testing.T) {
	for _, leadsAgain := range []bool{false, true} {
		withHistory(t, 1100, subscription.Limits{}, func(j *jobs) {
			j.slowListing()
			j.wantErr(j.createBriefly("jobs/*"), context.DeadlineExceeded)
			j.metadata.Hide(subscription.Home("s"))
			leader, err := subscription.Open(j.metadata, j.streams, subscription.Options{Sender: j.endpoint, Feed: j.feed})
			j.check(err)
			defer leader.Close()
			j.check(leader.Delete(j.t.Context(), "s"))
			if leadsAgain {
				j.metadata.Hide()
			}
			time.Sleep(time.Minute)
			_, err = j.Describe(j.t.Context(), "s")
			j.wantErr(err, subscription.ErrNotFound)
		})
	}
}

// The server may not notice that a client has given up, so the request can still be waiting.
func TestADeletionEndsACreationThatARequestWaitsFor(t *testing.T) {
	withHistory(t, 1100, subscription.Limits{}, func(j *jobs) {
		j.slowListing()
		ended := make(chan error, 1)
		go func() {
			_, _, err := j.Create(j.t.Context(), "s", base, wake.Config{Type: wake.PullWake, Pattern: "jobs/*", WakeStream: "wake/pool", LeaseTTL: 10_000})
			ended <- err
		}()
		time.Sleep(100 * time.Millisecond)
		j.check(j.Delete(j.t.Context(), "s"))
		j.wantErr(<-ended, subscription.ErrNotFound)
		time.Sleep(time.Minute)
		_, err := j.Describe(j.t.Context(), "s")
		j.wantErr(err, subscription.ErrNotFound)
	})
}

func TestARetriedCreationObeysTheLimit(t *testing.T) {
	withHistory(t, 10, subscription.Limits{Subscriptions: 1}, func(j *jobs) {
		j.streams.Fail(func(string, string) error { time.Sleep(time.Minute); return nil })
		j.wantErr(j.createBriefly("jobs/*"), context.DeadlineExceeded)
		j.streams.Fail(func(string, string) error { return nil })
		_, _, err := j.Create(j.t.Context(), "other", base, wake.Config{Type: wake.PullWake, Pattern: "other/*", WakeStream: "wake/pool", LeaseTTL: 10_000})
		j.check(err)
		time.Sleep(90 * time.Second)
		j.wantErr(j.createBriefly("jobs/*"), subscription.ErrLimit)
	})
}
