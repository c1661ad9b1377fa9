package subscription_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"

	"ursula/core/subscription"
	"ursula/core/subscription/subscriptiontest"
	"ursula/core/subscription/wake"
)

func TestATenantLeavesRoomForOthers(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		w.Close()
		w.Limits = subscription.Limits{Subscriptions: 16}
		w.Start()
		create := func(id, scope string) error {
			_, _, err := w.Create(context.Background(), id, subscriptiontest.BaseURL, wake.Config{Type: wake.PullWake, Pattern: "a", WakeStream: "w"}, scope)
			return err
		}
		fill := func(prefix, scope string) (made int, err error) {
			for err = create(prefix+"0", scope); err == nil; err = create(fmt.Sprint(prefix, made), scope) {
				made++
			}
			return made, err
		}
		for _, c := range []struct {
			prefix, scope string
			want          int
			text          string
		}{
			{"a-", "a-*", 8, "your ids have 8 subscriptions on this node, and their share is now 8 of its 16"},
			{"b-", "b-*", 4, "your ids have 4 subscriptions on this node, and their share is now 4 of its 16"},
			{"admin-", "*", 4, "a node has at most 16 subscriptions, and 16 of them are yours"},
			{"c-", "c-*", 0, "a node has at most 16 subscriptions, and 0 of them are yours"},
		} {
			made, err := fill(c.prefix, c.scope)
			if made != c.want || !errors.Is(err, subscription.ErrLimit) || err.Error() != subscription.ErrLimit.Error()+": "+c.text {
				t.Errorf("%s gets %d, want %d: %v", c.scope, made, c.want, err)
			}
		}
		if err := create("a-0", "a-*"); err != nil {
			t.Errorf("confirming at the limit: %v", err)
		}
	})
}

func TestListSelectsByScopeAndPrefix(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		for _, id := range []string{"a-1", "a-2", "a-3", "b", "b-1"} {
			w.Webhook(id, "events/*")
		}
		for _, c := range []struct {
			query subscription.Query
			want  []string
			more  bool
		}{
			{subscription.Query{Limit: 5}, []string{"a-1", "a-2", "a-3", "b", "b-1"}, false},
			{subscription.Query{Scope: []string{"a-*"}, Limit: 2}, []string{"a-1", "a-2"}, true},
			{subscription.Query{Scope: []string{"a-*"}, After: "a-2", Limit: 1}, []string{"a-3"}, false},
			{subscription.Query{Scope: []string{"a-*"}, Prefix: "a-2", Limit: 5}, []string{"a-2"}, false},
			{subscription.Query{Scope: []string{"a-*"}, Prefix: "b", Limit: 5}, nil, false},
			{subscription.Query{Scope: []string{"b"}, Limit: 1}, []string{"b"}, false},
			{subscription.Query{Scope: []string{"b-*", "a-1"}, Limit: 5}, []string{"a-1", "b-1"}, false},
		} {
			c.query.Bucket = "v1"
			found, more, err := w.Select(context.Background(), c.query)
			var ids []string
			for _, s := range found {
				ids = append(ids, s.ID)
			}
			if err != nil || more != c.more || !slices.Equal(ids, c.want) {
				t.Errorf("%+v: %q, %v, %v", c.query, ids, more, err)
			}
		}
	})
}
