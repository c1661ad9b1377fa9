package server

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"testing"

	"ursula/cmd/ursula/config"
	"ursula/core/stream"
	"ursula/core/subscription"
	"ursula/integration/lib/wire"
)

// hook is the endpoint of a webhook that has done its work at once. Wakes are delivered at least
// once: after a change of leader, a request may repeat any stream whose ack was not committed. So
// it records how far streams were delivered, and no sequence.
type hook struct {
	url string

	mu        sync.Mutex
	delivered map[string]string // the greatest tail with which a stream was pending
	withhold  string            // the next request in which this stream is pending gets no answer
}

func newHook(t *testing.T) *hook {
	t.Helper()
	h := &hook{delivered: make(map[string]string)}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var body struct{ Streams []subscription.StreamView }
		if err := json.NewDecoder(r.Body).Decode(&body); err != nil {
			return // the sender has given up, and another request follows
		}
		if !h.record(body.Streams) {
			select {
			case <-r.Context().Done():
			case <-t.Context().Done():
			}
			return
		}
		fmt.Fprint(w, `{"done":true}`)
	}))
	t.Cleanup(server.Close)
	h.url = server.URL
	return h
}

func (h *hook) record(streams []subscription.StreamView) (answer bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	answer = true
	for _, s := range streams {
		if s.Pending {
			h.delivered[s.Path] = max(h.delivered[s.Path], s.Tail)
			if s.Path == h.withhold {
				h.withhold, answer = "", false
			}
		}
	}
	return answer
}

func (h *hook) await(t *testing.T, path, tail string) {
	t.Helper()
	await(t, func() (bool, string) {
		h.mu.Lock()
		defer h.mu.Unlock()
		return h.delivered[path] == tail, fmt.Sprintf("%s was delivered up to %q, want %s", path, h.delivered[path], tail)
	})
}

// moveDriver has another node drive a subscription.
func moveDriver(t *testing.T, nodes []running, id string) {
	t.Helper()
	set := nodes[0].node.ReplicaSet()
	group := set.CurrentHome(subscription.Home(id))
	await(t, func() (bool, string) {
		for _, from := range nodes {
			for _, to := range nodes {
				if from.Server != to.Server && from.node.ReplicaSet().Leads(group) && to.node.ReplicaSet().Get(group) != nil &&
					from.node.ReplicaSet().Get(group).Raft.Transfer(t.Context(), to.config.Cluster.NodeID) == nil {
					return true, ""
				}
			}
		}
		return false, "the leadership has not moved"
	})
}

// TestSubscriptionsWakeForStreamsElsewhere has a pattern, and an explicit link, that select streams
// of all groups. Each node has three of five. Nothing comes over NATS. Once, the driver changes
// before it has the answer to a request.
func TestSubscriptionsWakeForStreamsElsewhere(t *testing.T) {
	t.Parallel()
	l, store := &lanes{down: true, ctx: t.Context()}, inS3(t)
	nodes := runTuned(t, func(_ int, s *Server) { s.asMember().tuneBus = l.tune }, trio(t, func() config.Config {
		k := plain(t)
		k.Groups, k.Cluster.Replicas, k.Cold.Store, k.AllowLoopbackWebhooks = 5, 2, store, true
		return k
	})...)
	client := clientOf(nodes[0])
	must := func(r wire.Reply, err error) wire.Reply {
		t.Helper()
		if err != nil || !r.OK() {
			t.Fatalf("%v, %v", r, err)
		}
		return r
	}
	endpoint := newHook(t)
	endpoint.withhold = "some/9"
	must(client.Create(t.Context(), "__ds/subscriptions/sub",
		fmt.Appendf(nil, `{"type":"webhook","pattern":"some/*","streams":["one"],"webhook":{"url":%q}}`, endpoint.url), wire.Type("application/json")))
	driver := -1
	await(t, func() (bool, string) {
		driver = slices.IndexFunc(nodes, func(s running) bool {
			_, here := s.node.ReplicaSet().LeaderOfHome("sub/sub")
			return here
		})
		return driver >= 0, "no node drives the subscription"
	})
	isFar := func(path string) bool { return !nodes[driver].node.ReplicaSet().Has(stream.Name("v1/" + path)) }
	paths := []string{"one"}
	for i := 0; i < 10 || !slices.ContainsFunc(paths, isFar); i++ {
		if i == 200 {
			t.Fatal("the driver has all groups")
		}
		paths = append(paths, fmt.Sprintf("some/%d", i))
	}
	tails := make(map[string]string)
	for round := range 3 {
		for _, path := range paths {
			if round == 0 {
				must(client.Create(t.Context(), path, nil))
			}
			tails[path] = must(client.Append(t.Context(), path, []byte("x"), wire.Producer("p", 0, round)...)).Next()
			if round == 1 && path == "one" {
				moveDriver(t, nodes, "sub")
			}
			endpoint.await(t, path, tails[path])
		}
	}
	await(t, func() (bool, string) {
		_, body := exchange(t, nodes[0].request(t, "GET", nodes[0].url+"__ds/subscriptions/sub", ""), "", false)
		var document struct{ Streams []subscription.StreamView }
		err := json.Unmarshal([]byte(body), &document)
		behind := slices.ContainsFunc(document.Streams, func(s subscription.StreamView) bool { return s.Acked != tails[s.Path] })
		return err == nil && len(document.Streams) == len(paths) && !behind, body
	})
}
