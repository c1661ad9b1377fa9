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

// justStarted is the admin port of a node without a quorum. Its first responses precede its reconciler's first round.
func justStarted(t *testing.T, empty int64) string {
	var asked atomic.Int64
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		status := `{"node":"a"}`
		if asked.Add(1) > empty {
			status = `{"node":"a","members":[{"id":"a","state":"active"}],"groups":[{}]}`
		}
		_, _ = io.WriteString(w, status)
	}))
	t.Cleanup(server.Close)
	return server.URL
}

func TestAnEmptyStatusIsNoQuorum(t *testing.T) {
	for _, empty := range []int64{0, 2} {
		t.Run(fmt.Sprint("first loss, empty responses: ", empty), func(t *testing.T) {
			if err := newLostSite(t, justStarted(t, empty)).recover(); err != nil {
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
			s.options.Admin = justStarted(t, empty)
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
	a, v := &Agent{Options: Options{Node: "a", Admin: justStarted(t, 1)}}, settled()
	v.Process, v.Status = a.probe(t.Context())
	if m := a.machine(&v, Machine{Disk: "disk-a", List: 4, Members: map[string]MemberEntry{"b": {}}}); m.List != 4 {
		t.Errorf("the agent publishes %+v", m)
	}
}
