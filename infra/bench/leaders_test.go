package bench

import (
	"hash/crc32"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"

	"ursula/core/client/clienttest"
)

// redirecting starts three nodes that each lead some streams, and counts the streams that exist.
// Only a create may reach a follower.
func redirecting(t *testing.T) (Target, *atomic.Int64) {
	store, streams := clienttest.Handler(), new(atomic.Int64)
	var roots []string
	for node := range uint32(3) {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			switch {
			case crc32.ChecksumIEEE([]byte(r.URL.Path))%3 != node:
				if r.Method != "PUT" {
					t.Errorf("%s %s reached a follower", r.Method, r.URL)
				}
				w.WriteHeader(http.StatusTemporaryRedirect)
				return
			case r.Method == "PUT":
				streams.Add(1)
			case r.Method == "DELETE":
				streams.Add(-1)
			}
			store.ServeHTTP(w, r)
		}))
		t.Cleanup(server.Close)
		roots = append(roots, server.URL+"/v1/stream")
	}
	return toServer(t, roots...).ToLeaders(), streams
}

func hasOperations(r Result) bool {
	requests, _ := r.Figure("throughput")
	deliveries, _ := r.Figure("deliveries")
	return requests.Value+deliveries.Value > 0
}

func TestRequestsGoToLeaders(t *testing.T) {
	workloads := []Workload{
		Append{Streams: 12, Payload: 10, Producer: true, Connections: 2},
		Fanout{Subscribers: 4, Rate: 500},
		Reopen{Streams: 6, Messages: 2, Size: 50},
	}
	if runtime.GOOS == "linux" {
		workloads = append(workloads, Tokens{Size: 50, Rate: 400})
	}
	for _, w := range workloads {
		target, streams := redirecting(t)
		if r := runUntil(t, w, target, hasOperations); !hasOperations(r) || r.ErrorCount() > 0 {
			t.Errorf("%s: figures %v, errors %v", w.Name(), r.Figures, r.Errors)
		}
		if _, stay := w.(Tokens); !stay && streams.Load() != 0 {
			t.Errorf("%s left %d streams", w.Name(), streams.Load())
		}
	}
}

func TestALeaderOutsideTheTargetFailsTheRun(t *testing.T) {
	outside := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		t.Error("a request left the target")
	}))
	defer outside.Close()
	node := httptest.NewServer(http.RedirectHandler(outside.URL, http.StatusTemporaryRedirect))
	defer node.Close()
	_, err := Append{Streams: 1}.Run(t.Context(), toServer(t, node.URL).ToLeaders(), brief())
	if err == nil || !strings.Contains(err.Error(), "every node redirects") {
		t.Errorf("got %v", err)
	}
}
