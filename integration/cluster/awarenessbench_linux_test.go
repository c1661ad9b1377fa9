package cluster

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/wire"
)

// The load of BenchmarkCursorMoves. Each document has a writer at one node and an SSE reader at the
// next.
const (
	editors     = 60
	movesEach   = 60                    // moves per editor in a round
	movePause   = 50 * time.Millisecond // 20 a second, as a throttled mouse
	moveBytes   = 100
	cursorTurns = 5
)

// BenchmarkCursorMoves compares the CPU time and disk writes of three nodes for an awareness
// message and for an append, including the delivery of each. The two loads have the same rate, and
// take turns with an equally long idle time. The ratio "net" leaves out what the idle nodes spend.
func BenchmarkCursorMoves(b *testing.B) {
	c := Start(b, Config{})
	for i := range editors {
		if reply, err := wire.NewPatient(c.Node(1).URL()).Create(b.Context(), fmt.Sprint("doc", i), nil); err != nil || !reply.OK() {
			b.Fatal(reply, err)
		}
	}
	moveAll(b, c, false) // to warm up
	moveAll(b, c, true)
	var appends, moves, idle nodeCost
	for b.Loop() {
		for range cursorTurns {
			appends.add(b, c, func() { moveAll(b, c, false) })
			moves.add(b, c, func() { moveAll(b, c, true) })
			idle.add(b, c, func() { harness.Sleep(b.Context(), movesEach*movePause) })
		}
	}
	count := float64(b.N * cursorTurns * editors * movesEach)
	b.ReportMetric(0, "ns/op")
	for name, cost := range map[string]nodeCost{"append": appends, "move": moves, "idle": idle} {
		b.ReportMetric(cost.micros/count, "CPU-µs/"+name)
		b.ReportMetric(cost.journal/count, "journal-B/"+name)
		b.ReportMetric(cost.disk/count, "disk-B/"+name)
	}
	b.ReportMetric(moves.micros/appends.micros, "move/append")
	b.ReportMetric((moves.micros-idle.micros)/(appends.micros-idle.micros), "net")
}

// moveAll runs one round, and returns when all readers have all messages.
func moveAll(b *testing.B, c *Cluster, awareness bool) {
	ctx, cancel := context.WithTimeout(b.Context(), harness.Timeout)
	defer cancel()
	var all sync.WaitGroup
	defer all.Wait()
	for i := range editors {
		writer, reader := wire.New(c.Node(i%3+1).URL()), wire.New(c.Node((i+1)%3+1).URL())
		name, message := fmt.Sprint("doc", i), make([]byte, moveBytes)
		follow := func() (*wire.Tail, error) { return reader.Follow(ctx, name, "now") }
		post := func() (wire.Reply, error) { return writer.Append(ctx, name, message) }
		if awareness {
			follow = func() (*wire.Tail, error) { return reader.FollowChannel(ctx, name, cursorChannel, "now") }
			post = func() (wire.Reply, error) { return writer.Announce(ctx, name, cursorChannel, message) }
		}
		tail, err := follow()
		if err != nil {
			b.Fatal(err)
		}
		all.Go(func() {
			defer tail.Close()
			for got := 0; got < movesEach*moveBytes; {
				batch, err := tail.Next()
				if got += len(batch.Data); err != nil {
					b.Errorf("the reader of %s, after %d bytes: %v", name, got, err)
					return
				}
			}
		})
		all.Go(func() {
			defer writer.CloseIdleConnections()
			due := time.Now().Truncate(movePause).Add(movePause * time.Duration(i) / editors)
			for range movesEach {
				due = due.Add(movePause)
				harness.Sleep(ctx, time.Until(due))
				if reply, err := post(); err != nil || !reply.OK() {
					b.Errorf("post to %s: %v, %v", name, reply, err)
					cancel()
					return
				}
			}
		})
	}
}

// nodeCost is what all nodes have spent: CPU time, and bytes written to the journal and to any
// file.
type nodeCost struct{ micros, journal, disk float64 }

func (total *nodeCost) add(b *testing.B, c *Cluster, load func()) {
	before := costOf(b, c)
	load()
	after := costOf(b, c)
	total.micros += after.micros - before.micros
	total.journal += after.journal - before.journal
	total.disk += after.disk - before.disk
}

func costOf(b *testing.B, c *Cluster) (cost nodeCost) {
	const userTime, systemTime, microsPerTick = 11, 12, 10_000 // fields after the command's name
	for _, node := range c.Nodes() {
		cost.journal += node.Metric("ursula_journal_sync_size_bytes_sum")
		cost.disk += procField(b, node, "io", "\nwrite_bytes:", 0)
		cost.micros += (procField(b, node, "stat", ")", userTime) + procField(b, node, "stat", ")", systemTime)) * microsPerTick
	}
	return cost
}

// procField returns the nth number after a marker in a file of the node's process.
func procField(b *testing.B, node *Node, file, marker string, n int) float64 {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/%s", node.Pid(), file))
	_, after, found := strings.Cut(string(text), marker)
	if !found {
		b.Fatalf("%q in %s of %v: %v", marker, file, node, err)
	}
	value, err := strconv.ParseFloat(strings.Fields(after)[n], 64)
	if err != nil {
		b.Fatal(err)
	}
	return value
}
