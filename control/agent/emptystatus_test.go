package agent

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"
)

// justStarted is the admin port of a node with one group. Its first responses precede its
// reconciler's first round.
func justStarted(t *testing.T, empty int64, leader string) string {
	var asked atomic.Int64
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		status := `{"node":"a"}`
		if asked.Add(1) > empty {
			status = `{"node":"a","members":[{"id":"a","state":"active"}],"groups":[{"leader":"` + leader + `"}]}`
		}
		_, _ = io.WriteString(w, status)
	}))
	t.Cleanup(server.Close)
	return server.URL
}

func TestAnEmptyStatusIsNoQuorum(t *testing.T) {
	for _, empty := range []int64{0, 2} {
		t.Run(fmt.Sprint("first loss, empty responses: ", empty), func(t *testing.T) {
			if err := newLostSite(t, justStarted(t, empty, "")).recover(); err != nil {
				t.Error(err)
			}
		})
		t.Run(fmt.Sprint("second loss, empty responses: ", empty), func(t *testing.T) {
			s := newLostSite(t, startingNode(t))
			if err := s.recover(); err != nil {
				t.Fatal(err)
			}
			lost, _ := s.identity()
			if err := writeFiles(s.options.Data.Path, map[string]string{"node.json": lost.Disk + " " + lost.Cluster, "journal/1": "appends"}); err != nil {
				t.Fatal(err)
			}
			s.options.Admin = justStarted(t, empty, "")
			r := s.recovery()
			r.Say = t.Logf
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			if err := r.Run(ctx, Request{}); err == nil {
				now, _ := s.identity()
				t.Errorf("success, although no group has had a leader; the cluster was replaced: %v", now != lost)
			}
		})
	}
}

func TestAnEmptyStatusErasesNoPublishedMemberList(t *testing.T) {
	a, v := &Agent{Node: "a", Admin: justStarted(t, 1000, ""), Disk: &fakeMachine{}}, settled()
	ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()
	v.Process, v.Status = a.probe(ctx)
	if m := a.machine(&v, Machine{Disk: "disk-a", List: 4, Members: map[string]MemberEntry{"b": {}}}); m.List != 4 {
		t.Errorf("the agent publishes %+v", m)
	}
}

func TestAnEmptyStatusIsNoLostQuorum(t *testing.T) {
	for empty := range int64(2) {
		s := newLostSite(t, justStarted(t, empty, "a"))
		err := s.request(Request{Without: []string{"b"}})
		if now, _ := s.identity(); err == nil || now.Cluster != "one" {
			t.Errorf("%d empty responses: a cluster with a quorum became %s without --force (%v)", empty, now.Cluster, err)
		}
	}
}

func TestARepeatedRecoverySparesANodeThatJustStarted(t *testing.T) {
	for empty := range int64(2) {
		s := newLostSite(t, startingNode(t))
		if err := s.recover(); err != nil {
			t.Fatal(err)
		}
		first, _ := s.identity()
		if err := writeFiles(s.options.Data.Path, map[string]string{"node.json": first.Disk + " " + first.Cluster, "journal/1": "appends"}); err != nil {
			t.Fatal(err)
		}
		s.options.Admin = justStarted(t, empty, "a")
		err := s.recover()
		if now, _ := s.identity(); now != first {
			t.Errorf("%d empty responses: the recovered cluster was replaced again (%v)", empty, err)
		}
	}
}

// Install restarts a voter without asking whether its groups can spare it.
func TestAnEmptyStatusSkipsNoRollout(t *testing.T) {
	for empty := range int64(2) {
		o, v := Options{Node: "a", Admin: justStarted(t, empty, "a"), Disk: &fakeMachine{}}, settled()
		v.Settings, v.Lease.Holder = Settings{"groups": "4"}, "a"
		v.Process, v.Status = o.probe(t.Context())
		if step := Decide(v); step.Do == Install {
			t.Errorf("%d empty responses: %+v", empty, step)
		}
	}
}
