package subscription_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/stream"
	"ursula/core/subscription"
	"ursula/core/subscription/keys"
	"ursula/core/subscription/subscriptiontest"
	"ursula/core/subscription/wake"
)

func listed(w *subscriptiontest.World, bucket string) (ids []string) {
	w.T.Helper()
	found, _, err := w.Select(w.T.Context(), subscription.Query{Bucket: bucket, Limit: 100})
	w.Check(err)
	for _, s := range found {
		ids = append(ids, s.LocalID())
	}
	return ids
}

func keyID(w *subscriptiontest.World, bucket string) string {
	w.T.Helper()
	set, err := w.Keys(w.T.Context(), bucket)
	w.Check(err)
	return set.Keys[0].KeyID
}

func TestSubscriptionsSeeOnlyTheirBucket(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		buckets := []string{stream.DefaultBucket, "acme", "acme2"}
		w.Metadata.SetBucket("acme", 1)
		w.Metadata.SetBucket("acme2", 1)
		for _, bucket := range buckets {
			w.Streams.Create("/" + bucket + "/old/" + bucket)
			w.Streams.Create("/" + bucket + "/wake/pool")
			w.Webhook(stream.SubscriptionID(bucket, "hook"), "**")
			w.Pull(stream.SubscriptionID(bucket, "pull"), "", "jobs/1")
		}
		var others []subscription.Report
		for i, bucket := range buckets {
			if ids := listed(w, bucket); !slices.Equal(ids, []string{"hook", "pull"}) {
				t.Errorf("%s lists %q", bucket, ids)
			}
			w.WantLinks(stream.SubscriptionID(bucket, "hook"), "old/"+bucket+" glob 0\nwake/pool glob 0")
			w.Streams.Write("/"+bucket+"/jobs/1", "1")
			d := w.Delivery()
			w.NoDelivery()
			if d.SubscriptionID != "hook" || d.CallbackURL != subscriptiontest.BaseURL+"/subscriptions/hook/callback" || d.Streams[0].Path != "jobs/1" {
				t.Errorf("%s gets %+v", bucket, d.Notification)
			}
			for j, other := range buckets {
				if signed := strings.Contains(d.Signature, keyID(w, other)); signed != (i == j) {
					t.Errorf("the key of %s signs for %s: %v", other, bucket, signed)
				}
				events := w.Streams.Messages("/" + other + "/wake/pool")
				if j > i && len(events) > 0 || j <= i && (len(events) != 1 || !strings.Contains(events[0], `"subscription_id":"pull","stream":"jobs/1"`)) {
					t.Errorf("after an append in %s, %s has the wake events %q", bucket, other, events)
				}
			}
			for _, r := range others {
				_, err := w.Callback(t.Context(), stream.SubscriptionID(bucket, "hook"), r)
				w.WantErr(err, keys.ErrTokenInvalid)
			}
			own := subscription.Report{Token: d.CallbackToken, WakeID: d.WakeID, Generation: d.Generation}
			_, err := w.Callback(t.Context(), stream.SubscriptionID(bucket, "hook"), own)
			w.Check(err)
			others = append(others, own)
		}
	})
}

func TestNoIDReachesAnotherBucket(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		w.Metadata.SetBucket("acme", 1)
		w.Webhook(stream.SubscriptionID("acme", "s"), "*")
		id := stream.SubscriptionID(stream.DefaultBucket, "acme s")
		_, err := w.Describe(w.T.Context(), id)
		w.WantErr(err, subscription.ErrNotFound)
		_, _, err = w.Create(w.T.Context(), id, subscriptiontest.BaseURL, wake.Config{Type: wake.PullWake, Pattern: "*", WakeStream: "w"})
		w.WantErr(err, wake.ErrInvalid)
		w.Check(w.Delete(t.Context(), id))
		for _, q := range []subscription.Query{{Prefix: "acme "}, {Prefix: "acme"}, {Scope: []string{"acme*"}}} {
			q.Bucket, q.Limit = stream.DefaultBucket, 1
			if found, _, err := w.Select(t.Context(), q); len(found) > 0 || err != nil {
				t.Errorf("%+v finds %v, %v", q, found, err)
			}
		}
		if len(listed(w, "acme")) != 1 {
			t.Error("the subscription is gone")
		}
	})
}

func TestSubscriptionsEndWithTheirBucket(t *testing.T) {
	id := stream.SubscriptionID("acme", "s")
	for name, then := range map[string]func(*subscriptiontest.World){
		"nothing happens": func(*subscriptiontest.World) { time.Sleep(time.Minute) },
		"a restart":       func(w *subscriptiontest.World) { w.Restart(0) },
		"an append":       func(w *subscriptiontest.World) { w.Streams.Write("/acme/secret", "1") },
		"a sweep": func(w *subscriptiontest.World) {
			w.Check(subscription.Sweep(w.T.Context(), w.Metadata, "acme", 1))
			time.Sleep(time.Minute)
		},
		"a request": func(w *subscriptiontest.World) {
			w.WantErr(w.AddStreams(w.T.Context(), id, []string{"secret"}), subscription.ErrNotFound)
			time.Sleep(time.Minute)
		},
	} {
		for _, created := range []int64{0, 2} {
			t.Run(fmt.Sprint(name, " ", created), func(t *testing.T) {
				subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
					w.Metadata.SetBucket("acme", 1)
					w.Webhook(id, "**", "a")
					w.Metadata.SetBucket("acme", created)
					if created != 0 && len(listed(w, "acme")) > 0 {
						t.Error("the new bucket lists it")
					}
					then(w)
					w.NoDelivery()
					if left := append(w.Metadata.Keys("sub/"), w.Metadata.Keys("link/")...); len(left) > 0 || w.Stats().Driven > 0 {
						t.Errorf("%q are left, %+v", left, w.Stats())
					}
				})
			})
		}
	}
}

func TestARecreatedBucketHasNewKeysAndFreeIDs(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		id := stream.SubscriptionID("acme", "s")
		w.Metadata.SetBucket("acme", 1)
		w.Pull(id, "a")
		w.Streams.Write("/acme/a", "1")
		synctest.Wait()
		claim, key := w.MustClaim(id, "worker"), keyID(w, "acme")
		w.Metadata.SetBucket("acme", 0)
		_, err := w.Ack(t.Context(), id, subscriptiontest.ReportOf(claim, true))
		w.WantErr(err, keys.ErrTokenInvalid)
		_, err = w.Keys(t.Context(), "acme")
		w.WantErr(err, stream.ErrNoBucket)
		_, _, err = w.Create(w.T.Context(), id, subscriptiontest.BaseURL, wake.Config{Type: wake.PullWake, Pattern: "*", WakeStream: "w"})
		w.WantErr(err, stream.ErrNoBucket)

		w.Metadata.SetBucket("acme", 2)
		w.Webhook(id, "b")
		w.WantLinks(id, "")
		_, err = w.Ack(t.Context(), id, subscriptiontest.ReportOf(claim, true))
		w.WantErr(err, keys.ErrTokenInvalid)
		w.Check(subscription.Sweep(t.Context(), w.Metadata, "acme", 1)) // a late one
		w.Streams.Write("/acme/b", "1")
		if d := w.Delivery(); keyID(w, "acme") == key || !strings.Contains(d.Signature, keyID(w, "acme")) {
			t.Errorf("signature %s; the old key is %s", d.Signature, key)
		}
	})
}

func TestAnUnreadableBucketKeepsItsSubscriptions(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		w.Metadata.SetBucket("acme", 1)
		w.Webhook(stream.SubscriptionID("acme", "s"), "*")
		w.Metadata.Fail(func(operation, _ string) error {
			if operation == "bucket" {
				return errors.New("no leader")
			}
			return nil
		})
		w.Streams.Write("/acme/a", "1")
		time.Sleep(time.Minute)
		w.NoDelivery()
		w.Metadata.Fail(nil)
		time.Sleep(2 * time.Second)
		w.Delivery()
	})
}

func TestABucketIsOneTenant(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		w.Close()
		w.Limits = subscription.Limits{Subscriptions: 16}
		w.Start()
		for _, c := range []struct {
			bucket string
			want   int
		}{{"acme", 8}, {"acme2", 4}} {
			w.Metadata.SetBucket(c.bucket, 1)
			for made := 0; ; made++ {
				id := fmt.Sprint(made)
				_, _, err := w.Create(w.T.Context(), stream.SubscriptionID(c.bucket, id), subscriptiontest.BaseURL, wake.Config{Type: wake.PullWake, Pattern: "a", WakeStream: "w"}, id)
				if err != nil {
					if w.WantErr(err, subscription.ErrLimit); made != c.want {
						t.Errorf("%s gets %d, want %d", c.bucket, made, c.want)
					}
					break
				}
			}
		}
	})
}

func TestPathsMustFitWithTheNameOfTheBucket(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		w.Metadata.SetBucket("acme", 1)
		long := strings.Repeat("a", stream.MaxNameBytes-len("acme"))
		for _, config := range []wake.Config{{Pattern: "*", WakeStream: long}, {Streams: []string{long}, WakeStream: "w"}} {
			config.Type = wake.PullWake
			_, _, err := w.Create(w.T.Context(), stream.SubscriptionID("acme", "s"), subscriptiontest.BaseURL, config)
			w.WantErr(err, wake.ErrInvalid)
		}
	})
}

func TestASlowRequestShowsNothingOfALaterBucket(t *testing.T) {
	id := stream.SubscriptionID("acme", "s")
	for name, request := range map[string]func(*subscriptiontest.World) (any, error){
		"claim": func(w *subscriptiontest.World) (any, error) {
			return w.Claim(w.T.Context(), id, "worker", subscription.Terms{})
		},
		"description": func(w *subscriptiontest.World) (any, error) {
			d, err := w.Describe(w.T.Context(), id)
			return d.Work, err
		},
	} {
		t.Run(name, func(t *testing.T) {
			subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
				w.Metadata.SetBucket("acme", 1)
				w.Pull(id, "", "jobs/1")
				var once sync.Once
				w.Streams.Fail(func(string, string) error {
					once.Do(func() {
						w.Metadata.SetBucket("acme", 2)
						w.Deaf = true // the report comes after the response
						w.Streams.Write("/acme/jobs/1", "secret")
					})
					return nil
				})
				if shown, err := request(w); !errors.Is(err, subscription.ErrNotFound) {
					w.T.Errorf("%+v, %v", shown, err)
				}
			})
		})
	}
}

func TestASlowDeliveryWritesNothingToALaterBucket(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		w.Metadata.SetBucket("acme", 1)
		w.Streams.Create("/acme/wake/pool")
		w.Pull(stream.SubscriptionID("acme", "s"), "jobs/*")
		w.Streams.Write("/acme/jobs/secret", "1")
		synctest.Wait()
		var once sync.Once
		w.Streams.Fail(func(_, path string) error {
			if path == "jobs/secret" { // the repetition of the wake event reads its tail
				once.Do(func() {
					w.Metadata.SetBucket("acme", 2)
					w.Streams.Create("/acme/wake/pool")
				})
			}
			return nil
		})
		time.Sleep(time.Minute)
		if events := w.Streams.Messages("/acme/wake/pool"); len(events) != 1 || w.Stats().Driven != 0 {
			t.Errorf("the wake streams of both buckets have %q, %+v", events, w.Stats())
		}
	})
}

// With many links a claim needs the overdraft, and with few the claims together fill the memory.
func TestWaitingForABucketDelaysNoOtherRequest(t *testing.T) {
	for _, links := range []int{10, 60, 200} {
		subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
			w.Limits.Work = 2 << 20
			w.Restart(0)
			w.Metadata.SetBucket("acme", 1)
			paths := make([]string, links)
			for i := range paths {
				paths[i] = fmt.Sprint("jobs/", i)
			}
			id := stream.SubscriptionID("acme", "s")
			w.Pull(id, "", paths...)
			w.Pool("s", "", paths...)
			w.Streams.Write("jobs/0", "1")
			w.Streams.Write("/acme/jobs/0", "1")
			synctest.Wait()

			const timeout = 5 * time.Second
			errNoLeader := errors.New("no leader")
			w.Metadata.Fail(func(operation, _ string) error {
				if operation != "bucket" {
					return nil
				}
				time.Sleep(timeout)
				return errNoLeader
			})
			began := time.Now()
			var waiting sync.WaitGroup
			for range 20 {
				waiting.Go(func() {
					_, err := w.Claim(w.T.Context(), id, "worker", subscription.Terms{})
					if took := time.Since(began); !errors.Is(err, errNoLeader) || took > timeout {
						t.Errorf("%d links: a claim in the created bucket ends after %v: %v", links, took, err)
					}
				})
			}
			synctest.Wait()
			_, err := w.Claim(w.T.Context(), "s", "worker", subscription.Terms{})
			if took := time.Since(began); err != nil || took > 0 {
				t.Errorf("%d links: a claim in the built-in bucket ends after %v: %v", links, took, err)
			}
			waiting.Wait()
			w.Metadata.Fail(nil)
			time.Sleep(timeout)
			w.MustClaim(id, "worker")
		})
	}
}

func TestWaitingForABucketShortensNoLease(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		id := stream.SubscriptionID("acme", "s")
		w.Metadata.SetBucket("acme", 1)
		w.Streams.Create("/acme/wake/pool")
		w.Pull(id, "jobs/*")
		w.Streams.Write("/acme/jobs/a", "1")
		synctest.Wait()
		elected := time.Now().Add(4 * time.Second)
		w.Metadata.Fail(func(operation, _ string) error {
			if operation == "bucket" {
				time.Sleep(time.Until(elected))
			}
			return nil
		})
		c := w.MustClaim(id, "worker")
		time.Sleep(time.Duration(c.LeaseTTL)*time.Millisecond - time.Second)
		w.Finish(id, c)
	})
}
