package chaos

import (
	"context"
	"errors"
	"testing"
	"time"

	"ursula/integration/chaos/clients"
	"ursula/integration/chaos/nemesis"
	"ursula/integration/cluster"
	"ursula/integration/lib/harness"
	"ursula/integration/lib/linear"
	"ursula/integration/lib/wire"
)

// TestDigestsBite lets one node remember another byte than the others. Its disk says
// that nothing is wrong, and who reads elsewhere sees nothing.
func TestDigestsBite(t *testing.T) {
	harness.ParallelBusy(t)
	c := cluster.Start(t, cluster.Config{Args: serveFlags()})
	ctx, cancel := context.WithTimeout(t.Context(), healing)
	defer cancel()
	client := wire.NewPatient(c.Node(1).URL())
	if reply, err := client.Create(ctx, "bitten", []byte("the same everywhere")); err != nil || !reply.OK() {
		t.Fatal(reply, err)
	}
	if err := c.CompareReplicas(ctx); err != nil {
		t.Fatal(err)
	}
	odd := c.Node(3)
	odd.Kill()
	if err := odd.RewriteJournal([]byte("the same everywhere"), []byte("uhe same everywhere")); err != nil {
		t.Fatal(err)
	}
	odd.Restart()
	if err := c.CompareReplicas(ctx); !errors.Is(err, cluster.ErrDiverged) {
		t.Errorf("a node that has another byte is compared: %v", err)
	}
}

// TestExpiryBites has a server expire a stream too early, by a clock of which the
// checker does not know. Once it knows, it finds no fault.
func TestExpiryBite(t *testing.T) {
	harness.ParallelBusy(t)
	// Use hours, so that the result does not depend on how long a start takes.
	const ahead, ttl = 2 * time.Hour, time.Hour
	c := cluster.Start(t, cluster.Config{Alone: true, Args: serveFlags()})
	client, begin := wire.New(c.Node(1).URL()), time.Now()
	create := linear.Op{Stream: "s", Kind: linear.Create, Outcome: linear.OK, TTL: ttl}
	if reply, err := client.Create(t.Context(), "s", nil, wire.TTL(ttl)); err != nil || !reply.OK() {
		t.Fatal(reply, err)
	}
	create.Returned = time.Since(begin)
	c.Node(1).Kill()
	c.Node(1).Skew(ahead)
	c.Node(1).Restart()
	head := linear.Op{Stream: "s", Kind: linear.Head, Outcome: linear.Absent, Invoked: time.Since(begin)}
	if reply, err := client.Head(t.Context(), "s"); err != nil || !reply.Gone() {
		t.Fatal(reply, err)
	}
	head.Returned = time.Since(begin)
	h := &linear.History{Ops: []linear.Op{create, head}}
	if faults := linear.Check(h, search).Faults; len(faults) != 1 || faults[0].Breach != linear.Vanished {
		t.Errorf("a stream that is gone %v after it was made, for %v: %v", head.Returned, ttl, faults)
	}
	h.Skew = ahead
	if faults := linear.Check(h, search).Faults; len(faults) > 0 {
		t.Errorf("with clocks that differ by %v: %v", ahead, faults)
	}
}

// TestHistoriesBite kills a node that keeps nothing. What clients saw must convict it.
func TestHistoriesBite(t *testing.T) {
	harness.ParallelBusy(t)
	c := cluster.Start(t, cluster.Config{Alone: true, Args: append(serveFlags(), "--engine", "memory")})
	workload := clients.New(1, c.URLs(), 0)
	ctx, cancel := context.WithTimeout(t.Context(), healing)
	defer cancel()
	if err := workload.Prepare(ctx); err != nil {
		t.Fatal(err)
	}
	timeline := nemesis.Timeline{{From: time.Second, To: 1100 * time.Millisecond, Fault: nemesis.Kill, Node: 1}}
	if _, err := suffer(ctx, c, workload, timeline, &nemesis.Turnover{}); err != nil {
		t.Fatal(err)
	}
	c.Recover()
	breaches := map[linear.Breach]int{}
	// Continue until the clients have seen what is left.
	for breaches[linear.NotLinear] < 3 && ctx.Err() == nil {
		work, stop := context.WithTimeout(ctx, time.Second)
		workload.Run(work)
		stop()
		h, violations := workload.History()
		clear(breaches)
		for _, fault := range linear.Check(h, search).Faults {
			breaches[fault.Breach]++
		}
		t.Logf("breaches %v, %d surprises", breaches, len(violations))
	}
	if breaches[linear.NotLinear] < 3 {
		t.Errorf("a server that forgets everything is found guilty of %v only", breaches)
	}
}
