package node

import (
	"context"
	"net/http"
	"net/http/httptest"
	"sync"
	"time"

	"ursula/core/feed"
	"ursula/core/httpapi"
	"ursula/core/httpapi/access"
	"ursula/core/stream"
	"ursula/integration/chaos/clients"
	"ursula/integration/lib/wire"
)

// history connects the clients of all fault tests to the nodes of a cluster, and checks what they
// have seen.
type history struct {
	*clients.Session
	cluster *trio

	mu       sync.Mutex
	handlers map[*Node]http.Handler
}

func (c *trio) newHistory() *history {
	return &history{Session: clients.NewSession(), cluster: c, handlers: map[*Node]http.Handler{}}
}

// wire returns a protocol client of a node.
func (h *history) wire(n *Node) *wire.Client { return wire.Over("http://node", h.transport(n)) }

func (h *history) transport(n *Node) http.RoundTripper {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.handlers[n] == nil {
		h.handlers[n] = httpapi.New(httpapi.Options{
			Access:  access.AllowAll{},
			Writer:  n,
			Reader:  n,
			Records: n,
			Buckets: n.Buckets(),
			Tails:   feed.NewHub(feed.Options{}),
		})
	}
	return inProcess{h.handlers[n]}
}

// inProcess calls a handler without a network.
type inProcess struct{ http.Handler }

func (p inProcess) RoundTrip(r *http.Request) (*http.Response, error) {
	// A request that has begun gets its answer, even if its client is stopped.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), 20*time.Second)
	defer cancel()
	answer := httptest.NewRecorder()
	p.ServeHTTP(answer, r.WithContext(ctx))
	return answer.Result(), nil
}

// create creates a stream of the default bucket, and returns its name for clients.
func (h *history) create(n *Node, name stream.Name) string {
	h.cluster.t.Helper()
	path := string(name[len("v1/"):])
	if reply, err := h.ClientOf(h.wire(n)).Create(h.cluster.t.Context(), path); err != nil || reply.Status != http.StatusCreated {
		h.cluster.t.Fatalf("create %s: %v, %v", name, reply, err)
	}
	return path
}

// producer creates a stream, and returns a function that appends to it through a node until that is
// acknowledged.
func (h *history) producer(n *Node, name stream.Name) func(size int) {
	t, path, client := h.cluster.t, h.create(n, name), h.ClientOf(h.wire(n))
	return func(size int) {
		if err := client.Produce(t.Context(), path, size); err != nil {
			t.Error(err)
		}
	}
}

// verify reads every stream on every running node, and checks the history.
func (h *history) verify() {
	t := h.cluster.t
	t.Helper()
	var nodes []*wire.Client
	for _, p := range h.cluster.peers {
		if p.Node != nil {
			nodes = append(nodes, h.wire(p.Node))
		}
	}
	if err := h.Verify(t.Context(), nodes...); err != nil {
		t.Error(err)
	}
}
