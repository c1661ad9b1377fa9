package server

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"ursula/cmd/ursula/config"
	"ursula/core/stream"
	"ursula/integration/lib/harness"
	"ursula/integration/lib/wire"
)

// edged is a cluster of three whose stream is followed at an edge alone.
type edged struct {
	*tailed
	edge running
}

// followAtEdge starts an edge that hears events over lanes.
func followAtEdge(t *testing.T, l *lanes) *edged {
	t.Helper()
	l.ctx = t.Context()
	f := &edged{tailed: &tailed{t: t, lanes: l}}
	f.servers = run(t, trio(t, func() config.Config { return plain(t) })...)
	f.create()
	f.edge = runTuned(t, func(_ int, s *Server) { s.asEdge().tuneBus = l.tuneEdge }, edgeOf(f.servers))[0]
	f.read(f.edge, true)
	return f
}

// edgeOf is the configuration of an edge of a cluster.
func edgeOf(servers []running) config.Config {
	k := config.Default()
	k.Listen, k.AdminListen = "127.0.0.1:0", "127.0.0.1:0"
	k.LongPollTimeout, k.SSERotate = readersTimeout, readersTimeout
	var nodes []string
	for _, s := range servers {
		nodes = append(nodes, s.config.Cluster.Listen)
	}
	k.Nodes = strings.Join(nodes, ",")
	return k
}

// edgeOfOne runs a cluster of one node, and an edge with the same access rules. Several nodes elect
// another leader when the machine is slow, and answer 503 meanwhile.
func edgeOfOne(t *testing.T, node config.Config) running {
	t.Helper()
	run(t, node)[0].end() // a cluster begins with a node that was alone
	node.Cluster.NodeID, node.Cluster.Listen = "1", harness.Address(t, "127.0.0.1")
	edge := edgeOf(run(t, node))
	edge.Access = node.Access
	return run(t, edge)[0]
}

// hears steps until the edge has heard of an event.
func (f *edged) hears() {
	f.t.Helper()
	before := f.edge.asEdge().bus.Received()
	for end := time.Now().Add(stepTimeout); f.edge.asEdge().bus.Received() == before; f.step(1) {
		if time.Now().After(end) {
			f.t.Fatal("the edge hears nothing")
		}
	}
}

func TestAnEdgeWithoutEvents(t *testing.T) {
	t.Parallel()
	f := followAtEdge(t, &lanes{down: true})
	f.read(f.edge, false)
	f.steps(2)
	if f.edge.asEdge().bus.Received() > 0 {
		t.Error("events came over lanes that are down")
	}
}

func TestAnEdgeWhoseEventsAreCut(t *testing.T) {
	t.Parallel()
	l := &lanes{}
	f := followAtEdge(t, l)
	f.read(f.edge, false)
	for range 2 {
		f.hears()
		l.cut()
		f.steps(1)
		l.restore()
	}
	f.hears()
}

// What comes seconds later is known already.
func TestAnEdgeWhoseEventsAreLate(t *testing.T) {
	t.Parallel()
	l := &lanes{}
	f := followAtEdge(t, l)
	f.hears()
	l.slow(2 * time.Second)
	f.steps(2)
	l.slow(0)
	f.hears()
}

// Every other event is lost.
func TestAnEdgeThatLosesEvents(t *testing.T) {
	t.Parallel()
	f := followAtEdge(t, &lanes{loses: true})
	f.read(f.edge, false)
	f.hears()
	f.steps(2)
}

// TestAnEdgeOutlivesTheNodeThatItHears ends the node to whose server the edge is connected.
func TestAnEdgeOutlivesTheNodeThatItHears(t *testing.T) {
	t.Parallel()
	l := &lanes{}
	f := followAtEdge(t, l)
	f.hears()
	heard := slices.IndexFunc(f.servers, func(s running) bool { return s.config.Cluster.NodeID == l.peer() })
	f.writeAt(f.servers[(heard+1)%len(f.servers)])
	f.servers[heard].end()
	f.steps(1)
	f.hears()
}

// TestAnEdgeKnowsTheTailWhereAPollEnded polls until the edge need not ask a node before the next
// poll waits, and deletes the stream while one does.
func TestAnEdgeKnowsTheTailWhereAPollEnded(t *testing.T) {
	t.Parallel()
	nodes := run(t, trio(t, func() config.Config { return plain(t) })...)
	edge := run(t, edgeOf(nodes))[0]
	f := &tailed{t: t, servers: nodes}
	f.create()
	reader := wire.New(strings.TrimSuffix(edge.url, wire.Root))
	ctx, cancel := context.WithTimeout(t.Context(), stepTimeout)
	defer cancel()
	offset := wire.Start
	for known := false; !known; {
		f.must(f.writer.Append(ctx, "a", []byte("more")))
		polled, err := reader.Poll(ctx, "a", offset)
		f.must(polled, err)
		offset = polled.Next()
		at, err := stream.ParseOffset(offset)
		if err != nil {
			t.Fatal(err)
		}
		known = edge.asEdge().isTail("v1/a", at)
	}
	var polled sync.WaitGroup
	polled.Go(func() {
		if reply, err := reader.Poll(ctx, "a", offset); err != nil || reply.Status != http.StatusNotFound {
			t.Errorf("the stream is deleted: %v, %v", reply, err)
		}
	})
	f.must(f.writer.Delete(ctx, "a"))
	polled.Wait()
}
