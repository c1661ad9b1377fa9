package natsd_test

import (
	"context"
	"errors"
	"net"
	"reflect"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/nats-io/nats.go"

	"ursula/core/stream"
	"ursula/infra/natsd"
)

// listenForEdges lets edges reach a node of the network by its id and a colon.
func listenForEdges(w *network, id string) func(*natsd.Options) {
	return func(o *natsd.Options) { o.Edges = w.listen(id + ":") }
}

// startForEdges starts nodes that know each other and accept edges.
func startForEdges(t *testing.T, w *network, ids ...string) (all []*member) {
	t.Helper()
	for _, id := range ids {
		all = append(all, start(t, w, id, listenForEdges(w, id)))
	}
	for _, m := range all {
		m.setPeers(t, ids...)
	}
	for _, m := range all {
		until(t, m.Connected)
	}
	return all
}

// hearer is an edge with what it was told.
type hearer struct {
	*natsd.Edge
	events chan stream.Event
}

// startEdge starts an edge that connects to the nodes in turn.
func startEdge(t *testing.T, w *network, nodes ...string) *hearer {
	t.Helper()
	h := &hearer{events: make(chan stream.Event, 1024)}
	turn := 0
	edge, err := natsd.StartEdge(natsd.EdgeOptions{
		Open: func(context.Context) (net.Conn, error) {
			turn++
			return w.open("edge", nodes[turn%len(nodes)]+":")
		},
		Deliver: func(e *stream.Event) { h.events <- *e },
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(edge.Close)
	h.Edge = edge
	return h
}

// hear publishes from a node until the edge hears of it.
func (h *hearer) hear(t *testing.T, from *member, e stream.Event) (heard stream.Event) {
	t.Helper()
	until(t, func() bool {
		from.Publish(7, 3, []stream.Event{e})
		select {
		case heard = <-h.events:
			return heard.Name == e.Name && heard.From == e.From
		default:
			return false
		}
	})
	return heard
}

// TestEdgeHearsAllNodes hears those that it is not connected to as well.
func TestEdgeHearsAllNodes(t *testing.T) {
	w := newNetwork()
	all := startForEdges(t, w, "1", "2", "3")
	edge := startEdge(t, w, "1", "2", "3")
	edge.Interest("v1/s")
	for i, m := range all {
		want := event("v1/s", uint64(10*i), "hello")
		if got := edge.hear(t, m, want); !reflect.DeepEqual(got, want) {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
}

// TestEdgeGoesToAnotherNode loses the node that it is connected to.
func TestEdgeGoesToAnotherNode(t *testing.T) {
	w := newNetwork()
	all := startForEdges(t, w, "1", "2")
	edge := startEdge(t, w, "2", "1") // the first turn is that of node 1
	edge.Interest("v1/s")
	edge.hear(t, all[1], event("v1/s", 0, "before"))
	all[0].Close()
	edge.hear(t, all[1], event("v1/s", 6, "after"))
}

// TestEdgeLeavesAnUnfitNode begins at a node that has no route to the publisher.
func TestEdgeLeavesAnUnfitNode(t *testing.T) {
	w := newNetwork()
	var unfit atomic.Bool
	first := start(t, w, "1", func(o *natsd.Options) { o.Edges, o.Unfit = w.listen("1:"), unfit.Load })
	second := start(t, w, "2", listenForEdges(w, "2"))
	edge := startEdge(t, w, "2", "1") // the first turn is that of node 1
	edge.Interest("v1/s")
	edge.hear(t, first, event("v1/s", 0, "before"))
	unfit.Store(true)
	edge.hear(t, second, event("v1/s", 6, "after"))
}

// TestEdgeStartsAlone starts before there is a node.
func TestEdgeStartsAlone(t *testing.T) {
	w := newNetwork()
	edge := startEdge(t, w, "1")
	edge.Interest("v1/s")
	if edge.Connected() {
		t.Error("it is connected to nobody, and does not say so")
	}
	edge.hear(t, startForEdges(t, w, "1")[0], event("v1/s", 0, "x"))
}

// TestEdgesOnlyListen has a client of its own do what an edge does not.
func TestEdgesOnlyListen(t *testing.T) {
	w := newNetwork()
	all := startForEdges(t, w, "1", "2")
	refused := make(chan error, 16)
	conn, err := nats.Connect("", nats.InProcessServer(raw{w}), nats.ErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) { refused <- err }))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	all[1].Interest("v1/s")
	reach(t, all[0], all[1], event("v1/s", 0, "x"))
	for what, do := range map[string]func() error{
		"publishes an event":    func() error { return conn.Publish(natsd.SubjectOf("v1/s"), []byte("x")) },
		"subscribes to another": func() error { _, err := conn.SubscribeSync(">"); return err },
	} {
		if err := do(); err != nil {
			t.Fatal(err)
		}
		if err := <-refused; !errors.Is(err, nats.ErrPermissionViolation) || !strings.Contains(err.Error(), "Permissions Violation") {
			t.Errorf("a client that %s gets %v", what, err)
		}
	}
	if n := all[1].Stats().Refused; n > 0 {
		t.Errorf("%d messages of the edge arrived", n)
	}
}

// raw opens the streams of edges to node 1.
type raw struct{ *network }

// InProcessConn implements nats.InProcessConnProvider.
func (r raw) InProcessConn() (net.Conn, error) { return r.open("x", "1:") }

// TestEdgesAreCounted refuses those beyond the limit, and lets others in when some have gone.
func TestEdgesAreCounted(t *testing.T) {
	w := newNetwork()
	startForEdges(t, w, "1")
	var all []net.Conn
	dial := func() (served bool) {
		c, err := w.open("x", "1:")
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, c)
		_, err = c.Read(make([]byte, 1))
		return err == nil
	}
	for range natsd.MaxEdges {
		if !dial() {
			t.Fatal("an edge was refused")
		}
	}
	if dial() {
		t.Error("there is no limit")
	}
	all[0].Close()
	until(t, dial)
}
