package server

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"ursula/cmd/ursula/config"
	"ursula/core/stream"
	"ursula/integration/wire"
)

// hook is the endpoint of a webhook that has done its work at once. It says what it was woken for.
func hook(t *testing.T) (url string, woken <-chan string) {
	t.Helper()
	paths := make(chan string, 1024)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var body struct {
			Streams []struct {
				Path    string `json:"path"`
				Pending bool   `json:"has_pending"`
			} `json:"streams"`
		}
		if err := json.NewDecoder(r.Body).Decode(&body); err != nil {
			t.Error(err)
		}
		for _, s := range body.Streams {
			if s.Pending {
				paths <- s.Path
			}
		}
		fmt.Fprint(w, `{"done":true}`)
	}))
	t.Cleanup(server.Close)
	return server.URL, paths
}

// TestSubscriptionsWakeForStreamsElsewhere has a pattern, and an explicit link, that select streams of all groups. Each
// node has three of five. Nothing comes over NATS.
func TestSubscriptionsWakeForStreamsElsewhere(t *testing.T) {
	t.Parallel()
	l, store := &lanes{down: true, ctx: t.Context()}, inS3(t)
	nodes := runTuned(t, func(_ int, s *Server) { s.tuneBus = l.tune }, trio(t, func() config.Config {
		k := plain(t)
		k.Groups, k.Cluster.Replicas, k.Cold.Store, k.AllowLoopbackWebhooks = 5, 2, store, true
		return k
	})...)
	client := clientOf(nodes[0])
	must := func(r wire.Reply, err error) {
		t.Helper()
		if err != nil || !r.OK() {
			t.Fatalf("%v, %v", r, err)
		}
	}
	url, woken := hook(t)
	must(client.Create(t.Context(), "__ds/subscriptions/sub",
		fmt.Appendf(nil, `{"type":"webhook","pattern":"some/*","streams":["one"],"webhook":{"url":%q}}`, url), wire.Type("application/json")))
	driver, _ := nodes[0].node.ReplicaSet().LeaderOfHome("sub/sub")
	paths, far := []string{"one"}, 0
	for i := range 10 {
		paths = append(paths, fmt.Sprintf("some/%d", i))
	}
	for _, s := range nodes {
		for _, path := range paths {
			if s.config.Cluster.NodeID == driver && !s.node.ReplicaSet().Has(stream.Name("v1/"+path)) {
				far++
			}
		}
	}
	if far == 0 {
		t.Fatal("the driver has all groups")
	}
	before := "" // a webhook may be called again for what it has just done
	for round := range 3 {
		for _, path := range paths {
			if round == 0 {
				must(client.Create(t.Context(), path, nil))
			}
			must(client.Append(t.Context(), path, []byte("x")))
			for got := before; got == before; {
				select {
				case got = <-woken:
				case <-time.After(stepTimeout):
					t.Fatalf("round %d: nobody is woken for %s", round, path)
				}
				if got != before && got != path {
					t.Fatalf("woken for %s, want %s", got, path)
				}
			}
			before = path
		}
	}
}
