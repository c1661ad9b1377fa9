package cluster

import (
	"context"
	"fmt"
	"net/http"
	"sync"
	"testing"
	"time"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/s3server"
	"ursula/integration/lib/testtier"
	"ursula/integration/lib/wire"
)

// TestChangesCrossBetweenTwoBuilds has each group on three of five nodes, and nodes and edges of
// both builds. Subscriptions wake wherever they are driven, and readers at both edges see appends
// and deletions.
func TestChangesCrossBetweenTwoBuilds(t *testing.T) {
	testtier.In(t, testtier.Releases)
	harness.Parallel(t)
	const count = 6
	c := Start(t, Config{
		Nodes:    5,
		Edges:    2,
		S3:       s3server.Start(t),
		Binary:   harness.Earlier(t),
		Args:     append(smallFlags(), "--allow-loopback-webhooks"),
		EdgeArgs: []string{"--long-poll-timeout", "2m"},
	})
	harness.Await(t, c.AwaitSpread)
	for _, node := range []*Node{c.Node(2), c.Node(4), c.Edges()[0]} {
		upgrade(node)
		node.AwaitReady()
	}
	harness.Await(t, c.AwaitSpread)
	writers, endpoint := scribes(t, c, 6, 100), newHook(t)
	endpoint.setCalm(true)
	for i := range count {
		subscribe(t, c.Node(1+i%5), fmt.Sprintf("hook-%d", i), endpoint.url)
	}
	for range 3 {
		measure(t, writers, 2)
		requireAcknowledged(t, count, writers, c.Node(1), c.Node(2))
	}
	var streams sync.WaitGroup
	for i := range count {
		streams.Go(func() { followAtEdges(t, c, fmt.Sprintf("live/%d", i)) })
	}
	streams.Wait()
}

// followAtEdges polls at each edge during an append, and then during the deletion of the stream.
func followAtEdges(t *testing.T, c *Cluster, stream string) {
	writer := wire.NewPatient(c.Node(1).URL())
	last, err := writer.Create(t.Context(), stream, []byte("a"))
	for _, want := range []int{http.StatusOK, http.StatusOK, http.StatusNotFound} {
		if err != nil || !last.OK() {
			t.Errorf("%s: %v, %v", stream, last, err)
			return
		}
		var polls sync.WaitGroup
		offset := last.Next()
		for i, edge := range c.Edges() {
			polls.Go(func() {
				// This expires before the poll's own timeout.
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				reply, err := wire.New(edge.URL()).Poll(ctx, stream, offset)
				for err == nil && reply.Status == http.StatusServiceUnavailable {
					reply, err = wire.New(edge.URL()).Poll(ctx, stream, offset)
				}
				if err != nil || reply.Status != want {
					t.Errorf("%s at edge %d: %v, %v, want status %d", stream, i, reply, err, want)
				}
			})
		}
		time.Sleep(300 * time.Millisecond) // either order must work; this one needs the feed
		if want == http.StatusOK {
			last, err = writer.Append(t.Context(), stream, []byte("b"))
		} else {
			last, err = writer.Delete(t.Context(), stream)
		}
		polls.Wait()
	}
}
