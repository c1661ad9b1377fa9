package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/rebuild"
	"ursula/integration/lib/s3server"
	"ursula/integration/lib/wire"
)

// askedOften bounds how often an edge that answers is asked.
const askedOften = 50

// signsOfLife is longer than the time between two heartbeats in the store, and until an edge looks
// for the second one.
const signsOfLife = 40 * time.Second

var errUntrue = errors.New("the edge has answered what never was")

// question is what clients ask an edge that no longer hears of its nodes, and what it may say.
// Often it may also say that it cannot tell.
type question struct {
	stream, offset string
	may            func(r wire.Reply) bool
	knows          bool // the store tells enough
}

// TestAnEdgeWithoutNodesTellsNothingUntrue cuts an edge off from all nodes, but not from S3, and
// then changes streams. The edge may tell of a stream as it was, and of nothing that contradicts
// the client's own offset.
func TestAnEdgeWithoutNodesTellsNothingUntrue(t *testing.T) {
	harness.Parallel(t)
	flags := []string{"--groups", "1", "--cold-interval", "500ms", "--flush-at", "0.00000001", "--evict-at", "0.00000002"}
	c := Start(t, Config{S3: s3server.Start(t), Args: flags, Edges: 1})
	node, edge := wire.NewPatient(c.Node(1).URL()), wire.NewPatient(c.Edges()[0].URL())
	must := func(r wire.Reply, err error) string {
		t.Helper()
		if err != nil || !r.OK() {
			t.Fatal(r, err)
		}
		return r.Next()
	}
	old, young := bytes.Repeat([]byte("old "), 5000), bytes.Repeat([]byte("young "), 5000)
	both := slices.Concat(old, young)
	for _, stream := range []string{"closed", "again", "open"} {
		must(node.Create(t.Context(), stream, old))
	}
	for _, stream := range []string{"closed", "again"} {
		must(node.Append(t.Context(), stream, nil, wire.Closing()))
		must(edge.Read(t.Context(), stream, wire.Start)) // the edge may keep what it has read
	}

	rebuild.AwaitCheckpoints(t, node.Client, c.Store.Bucket)
	c.Network.Isolate(c.Edges()[0].ID)
	tail := must(node.Append(t.Context(), "open", young))
	must(node.Delete(t.Context(), "again"))
	successor := must(node.Create(t.Context(), "again", young))
	is := func(body []byte) func(wire.Reply) bool {
		return func(r wire.Reply) bool { return r.OK() && bytes.Equal(r.Body, body) }
	}
	var all sync.WaitGroup
	for _, q := range []question{
		{"closed", wire.Start, is(old), true},
		{"open", wire.Start, is(both), false}, // its client would take less for the whole stream
		{"open", wire.Start + "&max_bytes=100000", func(r wire.Reply) bool { return is(old)(r) && r.Stale() && !r.UpToDate() || is(both)(r) }, false},
		{"open", tail, is(nil), false},
		{"again", wire.Start, func(r wire.Reply) bool { return is(old)(r) || is(young)(r) || r.Gone() }, false},
		{"again", successor, is(nil), false},
	} {
		all.Go(func() {
			if err := q.ask(t, edge.Client); err != nil {
				t.Error(err)
			}
		})
	}
	all.Wait()
	c.Network.Heal()
	awaitBody(t, edge.Client, "again", young)
	awaitBody(t, edge.Client, "open", both)
}

// ask asks again and again, until the edge cannot tell. If the store tells enough, the edge knows
// that with the nodes' next sign of life there.
func (q question) ask(t *testing.T, edge *wire.Client) error {
	for n, late := 0, time.Now().Add(signsOfLife); n < askedOften; n++ {
		r, err := edge.Read(t.Context(), q.stream, q.offset)
		switch {
		case err != nil:
			return err
		case r.Status == http.StatusServiceUnavailable && q.knows && n == 0 && time.Now().Before(late):
			n--
			time.Sleep(100 * time.Millisecond)
		case r.Status == http.StatusServiceUnavailable && !q.knows:
			t.Logf("%s from %s: %d answers", q.stream, q.offset, n)
			return nil
		case !q.may(r):
			return fmt.Errorf("%w: %s from %s: %d, %d bytes, next %s, up to date %v", errUntrue, q.stream, q.offset, r.Status, len(r.Body), r.Next(), r.UpToDate())
		}
	}
	return nil
}
