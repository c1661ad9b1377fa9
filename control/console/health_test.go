package console_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"ursula/control/console"
	"ursula/control/placement"
)

// TestTheServersPageShowsHealth lists the problems of members and of the edge, with a store's error
// as text.
func TestTheServersPageShowsHealth(t *testing.T) {
	member := placement.MemberStatus{ID: "7", Reachable: true, Health: placement.Health{
		Store: placement.StoreFailing, StoreError: "<b>denied</b>", Lag: 75, LagLimit: 900,
		Certificate: placement.Certificate{Expires: time.Date(2031, 2, 3, 0, 0, 0, 0, time.UTC)},
	}}
	page := get(console.New(console.Options{
		Streams: &streams{},
		Access:  credentials{},
		History: noHistory,
		URL:     func(*http.Request) string { return "http://streams.test" },
		Status: func() (placement.Status, bool) {
			return placement.Status{Members: []placement.MemberStatus{member}, Groups: []placement.GroupStatus{{DominantKey: "acme/<i>"}}}, true
		},
		EdgeHealth: func() placement.Health { return placement.Health{Store: placement.StoreFailing} },
	}), console.Root+"servers").Body.String()
	for _, want := range []string{
		"Not healthy: node 7: the object store has been failing", "&lt;b&gt;denied", "Not healthy: this edge: the object store", "1 min 15 s", "2031-02-03",
		"affinity key &#34;acme/&lt;i&gt;&#34;",
	} {
		if !strings.Contains(page, want) {
			t.Errorf("no %q in\n%s", want, page)
		}
	}
}
