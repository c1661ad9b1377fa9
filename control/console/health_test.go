package console_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"ursula/control/console"
	"ursula/control/membership"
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

func TestTheServersPageShowsOnlyFiguresThatAreKnown(t *testing.T) {
	render := func(bill placement.Bill) string {
		members := []placement.MemberStatus{{ID: "up", State: membership.Active, Reachable: true, Bill: bill}, {ID: "dead", State: membership.Active}}
		return get(console.New(console.Options{
			Streams: &streams{},
			Access:  credentials{},
			History: noHistory,
			URL:     func(*http.Request) string { return "http://streams.test" },
			Status:  func() (placement.Status, bool) { return placement.Status{Members: members}, true },
		}), console.Root+"servers").Body.String()
	}
	page := render(placement.Bill{})
	if row := `<td><strong class="bad">unreachable</strong></td><td>0</td><td>–</td>`; !strings.Contains(page, row) || strings.Count(page, ">active<") != 1 {
		t.Errorf("want one active node, and one with %s, in\n%s", row, page)
	}
	if strings.Contains(page, "S3") {
		t.Errorf("a cluster without S3 shows its cost:\n%s", page)
	}
	if page := render(placement.Bill{Puts: 1}); !strings.Contains(page, "S3 requests") {
		t.Errorf("a cluster with S3 does not show its cost:\n%s", page)
	}
}
