package cluster

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"ursula/integration/lib/wire"
)

// unhurried is how often an author writes.
const unhurried = 250 * time.Millisecond

// author is a producer that remembers when each of its lines was acknowledged.
type author struct {
	*producer
	times []time.Time
}

// authors makes so many streams, and so many authors for each.
func authors(t *testing.T, c *Cluster, streams, each int) (all []*author) {
	t.Helper()
	clients := &traffic{urls: c.URLs()}
	for i := range streams {
		asks := clients.caller(i, new(tally))
		stream := fmt.Sprintf("authored/%d", i)
		if _, err := asks.ask(t.Context(), "create "+stream, func(ctx context.Context, node *wire.Client) (wire.Reply, error) {
			return node.Create(ctx, stream, nil)
		}); err != nil {
			t.Fatal(err)
		}
		for k := range each {
			p := &producer{caller: clients.caller(i+k, new(tally)), name: fmt.Sprintf("author-%d-%d", i, k), stream: stream}
			all = append(all, &author{producer: p})
		}
	}
	return all
}

// together has all authors do the same at once.
func together(all []*author, do func(*author)) {
	var done sync.WaitGroup
	for _, a := range all {
		done.Go(func() { do(a) })
	}
	done.Wait()
}

// write writes until ctx ends. The outcome of the line that is under way then is unknown.
func (a *author) write(ctx context.Context) {
	tick := time.NewTicker(unhurried)
	defer tick.Stop()
	for a.append(ctx) == nil {
		a.times = append(a.times, time.Now())
		<-tick.C
	}
}

// repeat sends the last lines again, and the one that may never have arrived.
func (a *author) repeat(t *testing.T, lines int) {
	t.Helper()
	next := len(a.times)
	for seq := max(next-lines, 0); seq <= next; seq++ {
		if err := a.send(t.Context(), seq); err != nil {
			t.Error(err)
			return
		}
	}
}

// acknowledged counts the lines that were acknowledged before a moment.
func (a *author) acknowledged(before time.Time) int {
	later, _ := slices.BinarySearchFunc(a.times, before, time.Time.Compare)
	return later
}

// kept counts the author's lines in its stream. They must be the first ones, in order.
func (a *author) kept(t *testing.T) int {
	t.Helper()
	reply, err := a.ask(t.Context(), "read "+a.stream, func(ctx context.Context, node *wire.Client) (wire.Reply, error) {
		return node.ReadAll(ctx, a.stream)
	})
	if err != nil {
		t.Error(err)
	}
	counts, err := account(reply.Body)
	if err != nil {
		t.Errorf("%s: %v", a.stream, err)
	}
	return int(counts[a.name])
}
