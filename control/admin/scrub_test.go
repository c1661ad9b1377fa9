package admin_test

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"ursula/control/admin"
)

// splitCluster has one shared object less after each round of objects, down to one that stays.
type splitCluster struct {
	rounds map[string]bool
	steps  []admin.ScrubStep
}

func (c *splitCluster) Scrub(_ context.Context, r admin.ScrubRequest) (admin.ScrubStatus, error) {
	repeated := c.rounds[r.Request]
	if c.rounds[r.Request] = true; !repeated {
		c.steps = append(c.steps, r.Step)
	}
	group := admin.GroupScrub{Done: repeated, Waiting: "copying", Shared: max(1, 3-len(c.steps))}
	return admin.ScrubStatus{Groups: 1, Nodes: []admin.NodeScrub{
		{Node: "1", Done: repeated, Groups: []admin.GroupScrub{group}}, {Node: "2", Unreachable: "off"},
	}}, nil
}

func scrubHandler() (*splitCluster, http.Handler) {
	c := &splitCluster{rounds: map[string]bool{}}
	return c, admin.NewScrub(c, func() string { return "secret" }, slog.New(slog.DiscardHandler))
}

func TestAScrubRepeatsUntilSharedObjectsSettle(t *testing.T) {
	c, h := scrubHandler()
	server := httptest.NewServer(h)
	defer server.Close()
	client, err := admin.NewClient("secret", server.URL)
	if err != nil {
		t.Fatal(err)
	}
	client.Pause = time.Millisecond
	r, err := client.Scrub(t.Context(), func(string) {})
	if err != nil || !r.Groups[0].Done || !r.Nodes[0].Done || r.Nodes[1].Done || r.EdgeErr != nil {
		t.Fatalf("%+v, %v", r, err)
	}
	var steps []string
	for _, s := range c.steps {
		steps = append(steps, string(s))
	}
	if got := strings.Join(steps, " "); got != "objects objects objects files edges" {
		t.Errorf("the steps were: %s", got)
	}
}

// lateChild has a group that shares an object with a second one. That misses the first round. In
// the second round it returns the object, but only after the owner has reported.
type lateChild struct {
	rounds []string
}

func (c *lateChild) Scrub(_ context.Context, r admin.ScrubRequest) (admin.ScrubStatus, error) {
	if r.Step == admin.ScrubObjects && !slices.Contains(c.rounds, r.Request) {
		c.rounds = append(c.rounds, r.Request)
	}
	groups := []admin.GroupScrub{{Done: true, Shared: 1}, {Group: 1, Done: true}}
	switch len(c.rounds) {
	case 1:
		groups = groups[:1]
	case 3:
		groups[0].Shared = 0
	}
	return admin.ScrubStatus{Groups: len(groups), Nodes: []admin.NodeScrub{{Node: "1", Done: true, Groups: groups}}}, nil
}

func TestAScrubRepeatsForAGroupThatMissedARound(t *testing.T) {
	server := httptest.NewServer(admin.NewScrub(new(lateChild), func() string { return "secret" }, slog.New(slog.DiscardHandler)))
	defer server.Close()
	client, err := admin.NewClient("secret", server.URL)
	if err != nil {
		t.Fatal(err)
	}
	if r, err := client.Scrub(t.Context(), func(string) {}); err != nil || r.Groups[0].Shared != 0 {
		t.Errorf("the lender has not deleted the returned object: %+v, %v", r, err)
	}
}

func TestBadScrubRequestsStartNothing(t *testing.T) {
	for _, bad := range []struct {
		secret, body string
		status       int
	}{
		{"wrong", `{"request":"r","step":"files"}`, http.StatusUnauthorized},
		{"secret", `{"request":"r","step":"all"}`, http.StatusBadRequest},
		{"secret", `{"request":"r","step":"objects","sources":["v1/a"]}`, http.StatusBadRequest},
		{"secret", `{"step":"files"}`, http.StatusBadRequest},
		{"secret", `{"request":"` + strings.Repeat("r", 65) + `","step":"files"}`, http.StatusBadRequest},
	} {
		c, h := scrubHandler()
		w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, "/v1/scrub", strings.NewReader(bad.body))
		r.Header.Set("Authorization", "Bearer "+bad.secret)
		if h.ServeHTTP(w, r); w.Code != bad.status || len(c.steps) > 0 {
			t.Errorf("%+v: status %d, steps %q", bad, w.Code, c.steps)
		}
	}
}
