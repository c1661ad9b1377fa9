package cluster

import (
	"context"
	"errors"
	"sync"
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/wire"
)

// booked are the streams to which a bookkeeper writes.
var booked = []string{"journal", "queue"}

// bookkeeper writes each of its lines to two streams, by one transaction that it repeats until any
// node acknowledges it.
type bookkeeper struct {
	scribe
	key string // affinity key of both streams, with their bucket
}

func newBookkeeper(t *testing.T, c *Cluster, key string) *bookkeeper {
	t.Helper()
	b := &bookkeeper{line: 100, key: key}
	b.meet(c)
	for _, stream := range booked {
		if err := b.insist(t.Context(), func(ctx context.Context, client *wire.Client) (wire.Reply, error) {
			return client.Create(ctx, key+"/"+stream, nil)
		}); err != nil {
			t.Fatal(err)
		}
	}
	return b
}

// transact appends a line to the streams. It is the same transaction as long as the bookkeeper has
// written nothing else.
func (b *bookkeeper) transact(ctx context.Context, client *wire.Client, line []byte, streams ...string) (wire.Reply, error) {
	return client.Transact(ctx, b.key, streams, line, &wire.Sequence{ID: "bookkeeper", Seq: b.count})
}

// write appends so many lines. Before each one it asks for something that must be refused as a
// whole.
func (b *bookkeeper) write(ctx context.Context, lines int, done chan<- struct{}) error {
	for range lines {
		reply, err := b.transact(ctx, b.clients[b.at], []byte("of a refused transaction"), "journal", "missing")
		if err == nil && reply.OK() {
			return errors.New("a transaction with a missing stream was carried out")
		}
		line := b.next()
		if err := b.insist(ctx, func(ctx context.Context, client *wire.Client) (wire.Reply, error) {
			return b.transact(ctx, client, line, booked...)
		}); err != nil {
			return err
		}
		b.written.Write(line)
		b.count++
		done <- struct{}{}
	}
	return nil
}

// TestTransactionsOutliveTheirLeader kills the node that leads most groups, again and again, while
// transactions are under way. Each one is in both of its streams once, or in none, on every node.
func TestTransactionsOutliveTheirLeader(t *testing.T) {
	harness.Parallel(t)
	const keys, lines = 6, 24
	c := Start(t, Config{Args: smallFlags()})
	makeBucket(t, c, "/work", "")
	var all []*bookkeeper
	for _, key := range []string{"a", "b", "c", "d", "e", "f"}[:keys] {
		all = append(all, newBookkeeper(t, c, "/work/"+key))
	}
	for range 2 {
		leader, done := awaitLeader(t, c), make(chan struct{}, 2*keys*lines)
		var writing sync.WaitGroup
		for _, b := range all {
			writing.Go(func() {
				if err := b.write(t.Context(), lines, done); err != nil {
					t.Error(err)
					for range lines { // nobody waits for what does not come
						done <- struct{}{}
					}
				}
			})
		}
		for range keys * lines / 4 {
			<-done
		}
		leader.Kill()
		writing.Wait()
		leader.Restart()
	}
	for _, b := range all {
		for _, stream := range booked {
			b.stream = b.key + "/" + stream
			b.require(t, c)
		}
	}
	requireEqualReplicas(t, c)
}
