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
	"ursula/core/subscription/wake"
)

func (w *world) listed(bucket string) (ids []string) {
	w.t.Helper()
	found, _, err := w.Select(w.t.Context(), subscription.Query{Bucket: bucket, Limit: 100})
	w.check(err)
	for _, s := range found {
		ids = append(ids, s.LocalID())
	}
	return ids
}

func (w *world) keyID(bucket string) string {
	w.t.Helper()
	set, err := w.Keys(w.t.Context(), bucket)
	w.check(err)
	return set.Keys[0].KeyID
}

func TestSubscriptionsSeeOnlyTheirBucket(t *testing.T) {
	inWorld(t, func(w *world) {
		buckets := []string{stream.DefaultBucket, "acme", "acme2"}
		w.metadata.SetBucket("acme", 1)
		w.metadata.SetBucket("acme2", 1)
		for _, bucket := range buckets {
			w.streams.Create("/" + bucket + "/old/" + bucket)
			w.streams.Create("/" + bucket + "/wake/pool")
			w.webhook(stream.SubscriptionID(bucket, "hook"), "**")
			w.pull(stream.SubscriptionID(bucket, "pull"), "", "jobs/1")
		}
		var others []subscription.Report
		for i, bucket := range buckets {
			if ids := w.listed(bucket); !slices.Equal(ids, []string{"hook", "pull"}) {
				t.Errorf("%s lists %q", bucket, ids)
			}
			w.wantLinks(stream.SubscriptionID(bucket, "hook"), "old/"+bucket+" glob 0\nwake/pool glob 0")
			w.streams.Write("/"+bucket+"/jobs/1", "1")
			d := w.delivery()
			w.noDelivery()
			if d.SubscriptionID != "hook" || d.CallbackURL != base+"/subscriptions/hook/callback" || d.Streams[0].Path != "jobs/1" {
				t.Errorf("%s gets %+v", bucket, d.Notification)
			}
			for j, other := range buckets {
				if signed := strings.Contains(d.Signature, w.keyID(other)); signed != (i == j) {
					t.Errorf("the key of %s signs for %s: %v", other, bucket, signed)
				}
				events := w.streams.Messages("/" + other + "/wake/pool")
				if j > i && len(events) > 0 || j <= i && (len(events) != 1 || !strings.Contains(events[0], `"subscription_id":"pull","stream":"jobs/1"`)) {
					t.Errorf("after an append in %s, %s has the wake events %q", bucket, other, events)
				}
			}
			for _, r := range others {
				_, err := w.Callback(t.Context(), stream.SubscriptionID(bucket, "hook"), r)
				w.wantErr(err, keys.ErrTokenInvalid)
			}
			own := subscription.Report{Token: d.CallbackToken, WakeID: d.WakeID, Generation: d.Generation}
			_, err := w.Callback(t.Context(), stream.SubscriptionID(bucket, "hook"), own)
			w.check(err)
			others = append(others, own)
		}
	})
}

func TestNoIDReachesAnotherBucket(t *testing.T) {
	inWorld(t, func(w *world) {
		w.metadata.SetBucket("acme", 1)
		w.webhook(stream.SubscriptionID("acme", "s"), "*")
		id := stream.SubscriptionID(stream.DefaultBucket, "acme s")
		_, err := w.Describe(w.t.Context(), id)
		w.wantErr(err, subscription.ErrNotFound)
		_, _, err = w.Create(w.t.Context(), id, base, wake.Config{Type: wake.PullWake, Pattern: "*", WakeStream: "w"})
		w.wantErr(err, wake.ErrInvalid)
		w.check(w.Delete(t.Context(), id))
		for _, q := range []subscription.Query{{Prefix: "acme "}, {Prefix: "acme"}, {Scope: []string{"acme*"}}} {
			q.Bucket, q.Limit = stream.DefaultBucket, 1
			if found, _, err := w.Select(t.Context(), q); len(found) > 0 || err != nil {
				t.Errorf("%+v finds %v, %v", q, found, err)
			}
		}
		if len(w.listed("acme")) != 1 {
			t.Error("the subscription is gone")
		}
	})
}

func TestSubscriptionsEndWithTheirBucket(t *testing.T) {
	id := stream.SubscriptionID("acme", "s")
	for name, then := range map[string]func(*world){
		"nothing happens": func(*world) { time.Sleep(time.Minute) },
		"a restart":       func(w *world) { w.restart(0) },
		"an append":       func(w *world) { w.streams.Write("/acme/secret", "1") },
		"a sweep": func(w *world) {
			w.check(subscription.Sweep(w.t.Context(), w.metadata, "acme", 1))
			time.Sleep(time.Minute)
		},
		"a request": func(w *world) {
			w.wantErr(w.AddStreams(w.t.Context(), id, []string{"secret"}), subscription.ErrNotFound)
			time.Sleep(time.Minute)
		},
	} {
		for _, created := range []int64{0, 2} {
			t.Run(fmt.Sprint(name, " ", created), func(t *testing.T) {
				inWorld(t, func(w *world) {
					w.metadata.SetBucket("acme", 1)
					w.webhook(id, "**", "a")
					w.metadata.SetBucket("acme", created)
					if created != 0 && len(w.listed("acme")) > 0 {
						t.Error("the new bucket lists it")
					}
					then(w)
					w.noDelivery()
					if left := append(w.metadata.Keys("sub/"), w.metadata.Keys("link/")...); len(left) > 0 || w.Stats().Driven > 0 {
						t.Errorf("%q are left, %+v", left, w.Stats())
					}
				})
			})
		}
	}
}

func TestARecreatedBucketHasNewKeysAndFreeIDs(t *testing.T) {
	inWorld(t, func(w *world) {
		id := stream.SubscriptionID("acme", "s")
		w.metadata.SetBucket("acme", 1)
		w.pull(id, "a")
		w.streams.Write("/acme/a", "1")
		synctest.Wait()
		claim, key := w.claim(id, "worker"), w.keyID("acme")
		w.metadata.SetBucket("acme", 0)
		_, err := w.Ack(t.Context(), id, report(claim, true))
		w.wantErr(err, keys.ErrTokenInvalid)
		_, err = w.Keys(t.Context(), "acme")
		w.wantErr(err, stream.ErrNoBucket)
		_, _, err = w.Create(w.t.Context(), id, base, wake.Config{Type: wake.PullWake, Pattern: "*", WakeStream: "w"})
		w.wantErr(err, stream.ErrNoBucket)

		w.metadata.SetBucket("acme", 2)
		w.webhook(id, "b")
		w.wantLinks(id, "")
		_, err = w.Ack(t.Context(), id, report(claim, true))
		w.wantErr(err, keys.ErrTokenInvalid)
		w.check(subscription.Sweep(t.Context(), w.metadata, "acme", 1)) // a late one
		w.streams.Write("/acme/b", "1")
		if d := w.delivery(); w.keyID("acme") == key || !strings.Contains(d.Signature, w.keyID("acme")) {
			t.Errorf("signature %s; the old key is %s", d.Signature, key)
		}
	})
}

func TestAnUnreadableBucketKeepsItsSubscriptions(t *testing.T) {
	inWorld(t, func(w *world) {
		w.metadata.SetBucket("acme", 1)
		w.webhook(stream.SubscriptionID("acme", "s"), "*")
		w.metadata.Fail(func(operation, _ string) error {
			if operation == "bucket" {
				return errors.New("no leader")
			}
			return nil
		})
		w.streams.Write("/acme/a", "1")
		time.Sleep(time.Minute)
		w.noDelivery()
		w.metadata.Fail(nil)
		time.Sleep(2 * time.Second)
		w.delivery()
	})
}

func TestABucketIsOneTenant(t *testing.T) {
	inWorld(t, func(w *world) {
		w.Close()
		w.limits = subscription.Limits{Subscriptions: 16}
		w.start()
		for _, c := range []struct {
			bucket string
			want   int
		}{{"acme", 8}, {"acme2", 4}} {
			w.metadata.SetBucket(c.bucket, 1)
			for made := 0; ; made++ {
				id := fmt.Sprint(made)
				_, _, err := w.Create(w.t.Context(), stream.SubscriptionID(c.bucket, id), base, wake.Config{Type: wake.PullWake, Pattern: "a", WakeStream: "w"}, id)
				if err != nil {
					if w.wantErr(err, subscription.ErrLimit); made != c.want {
						t.Errorf("%s gets %d, want %d", c.bucket, made, c.want)
					}
					break
				}
			}
		}
	})
}

func TestPathsMustFitWithTheNameOfTheBucket(t *testing.T) {
	inWorld(t, func(w *world) {
		w.metadata.SetBucket("acme", 1)
		long := strings.Repeat("a", stream.MaxNameBytes-len("acme"))
		for _, config := range []wake.Config{{Pattern: "*", WakeStream: long}, {Streams: []string{long}, WakeStream: "w"}} {
			config.Type = wake.PullWake
			_, _, err := w.Create(w.t.Context(), stream.SubscriptionID("acme", "s"), base, config)
			w.wantErr(err, wake.ErrInvalid)
		}
	})
}

func TestASlowRequestShowsNothingOfALaterBucket(t *testing.T) {
	id := stream.SubscriptionID("acme", "s")
	for name, request := range map[string]func(*world) (any, error){
		"claim":       func(w *world) (any, error) { return w.Claim(w.t.Context(), id, "worker", subscription.Terms{}) },
		"description": func(w *world) (any, error) { d, err := w.Describe(w.t.Context(), id); return d.Work, err },
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.metadata.SetBucket("acme", 1)
				w.pull(id, "", "jobs/1")
				var once sync.Once
				w.streams.Fail(func(string, string) error {
					once.Do(func() {
						w.metadata.SetBucket("acme", 2)
						w.deaf = true // the report comes after the response
						w.streams.Write("/acme/jobs/1", "secret")
					})
					return nil
				})
				if shown, err := request(w); !errors.Is(err, subscription.ErrNotFound) {
					w.t.Errorf("%+v, %v", shown, err)
				}
			})
		})
	}
}

func TestASlowDeliveryWritesNothingToALaterBucket(t *testing.T) {
	inWorld(t, func(w *world) {
		w.metadata.SetBucket("acme", 1)
		w.streams.Create("/acme/wake/pool")
		w.pull(stream.SubscriptionID("acme", "s"), "jobs/*")
		w.streams.Write("/acme/jobs/secret", "1")
		synctest.Wait()
		var once sync.Once
		w.streams.Fail(func(_, path string) error {
			if path == "jobs/secret" { // the repetition of the wake event reads its tail
				once.Do(func() {
					w.metadata.SetBucket("acme", 2)
					w.streams.Create("/acme/wake/pool")
				})
			}
			return nil
		})
		time.Sleep(time.Minute)
		if events := w.streams.Messages("/acme/wake/pool"); len(events) != 1 || w.Stats().Driven != 0 {
			t.Errorf("the wake streams of both buckets have %q, %+v", events, w.Stats())
		}
	})
}
