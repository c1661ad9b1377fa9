package natsd_test

import (
	"context"
	"fmt"
	"net"
	"testing"

	"ursula/core/awareness"
	"ursula/core/base/dirty"
	"ursula/core/stream"
	"ursula/infra/natsd"
)

// TestAwarenessReachesNodesAndEdges posts each message once, as soon as a reader of a new stream is
// open.
func TestAwarenessReachesNodesAndEdges(t *testing.T) {
	w, ids := newNetwork(), []string{"1", "2", "3"}
	var hubs []*awareness.Hub
	var nodes []*member
	newHub := func() *awareness.Hub {
		hubs = append(hubs, awareness.New(awareness.Options{Head: func(context.Context, stream.Name) (stream.Info, error) { return stream.Info{ID: 1}, nil }}))
		return hubs[len(hubs)-1]
	}
	for _, id := range ids {
		hub := newHub()
		m := start(t, w, id, func(o *natsd.Options) { o.Edges, o.Awareness = w.listen(id+":"), hub.Receive })
		hub.Connect(m.Node)
		nodes = append(nodes, m)
	}
	for _, m := range nodes {
		m.setPeers(t, ids...)
	}
	for _, id := range ids[:2] {
		hub := newHub()
		edge, err := natsd.StartEdge(natsd.EdgeOptions{
			Open: func(context.Context) (net.Conn, error) { return w.open("edge", id+":") }, Deliver: func(*stream.Event) {}, Awareness: hub.Receive,
		})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(edge.Close)
		hub.Connect(edge)
	}
	for _, m := range nodes {
		until(t, func() bool { return m.Announcees() >= len(ids) })
	}
	until(t, func() bool { return nodes[0].Announcees()+nodes[1].Announcees() == 2*(len(ids)+1) })

	for i := range len(hubs) * len(hubs) {
		from, to := hubs[i/len(hubs)], hubs[i%len(hubs)]
		key, woken := awareness.Key{Stream: stream.Name(fmt.Sprint("v1/", i)), Channel: "c"}, make(chan struct{}, 1)
		r, err := to.Open(t.Context(), awareness.Read{Key: key, From: awareness.Now, Wake: func() { dirty.Wake(woken) }})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := from.Post(t.Context(), "ann", key, []byte("x")); err != nil {
			t.Fatal(err)
		}
		<-woken
		if b := r.Next(10); b.Bytes != 1 {
			t.Errorf("%s: %+v", key.Stream, b)
		}
		r.Close()
	}
}
