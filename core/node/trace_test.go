package node

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"ursula/core/base/trace"
	"ursula/core/base/trace/tracetest"
	"ursula/core/stream"
)

// follow has all nodes of a cluster follow requests.
func follow(r *tracetest.Recorder) func(*trio) {
	return func(c *trio) {
		c.tune = func(o *Options) { o.Tracer = r }
	}
}

// One trace follows an append from the node that has the client through the hop
// to the leader, its entry, the journal, a majority and the replica, to those who
// wait for it.
func TestAnAppendIsTracedThroughTheCluster(t *testing.T) {
	var r tracetest.Recorder
	onTrio(t, follow(&r), func(t *testing.T, c *trio) {
		name := numbered(1)
		mustCreate(t, c.peers[0].Node, creation(name, octets))
		leader, others := c.leads(name)
		ctx, request := r.Request(t.Context(), "")
		if _, err := others[0].Append(ctx, addition(name, octets, []byte("hello"))); err != nil {
			t.Fatal(err)
		}
		request.End(time.Now(), nil)
		settled()
		const want = `request
  forward/propose
    forward/propose
      propose
        journal
        quorum
        notify
`
		if got := r.Tree(); got != want {
			t.Errorf("traced:\n%swant:\n%s", got, want)
		}
		if !r.Ordered("journal", "quorum", "notify") {
			t.Error("the stages overlap")
		}
		if quorum := r.Named("quorum")[0]; !quorum.Ended.After(quorum.Began) {
			t.Error("a majority took no time, and is over a network")
		}
		if to := r.Named("forward/propose")[0].Attributes["ursula.peer"].Text; to != leader.id {
			t.Errorf("forwarded to %s, and %s leads", to, leader.id)
		}
	})
}

// What the leader does for its own client, and what a read waits for.
func TestTracedOnTheLeader(t *testing.T) {
	var r tracetest.Recorder
	onTrio(t, follow(&r), func(t *testing.T, c *trio) {
		name := numbered(1)
		mustCreate(t, c.peers[0].Node, creation(name, octets))
		leader, others := c.leads(name)
		ctx, _ := r.Request(t.Context(), "")
		if _, err := leader.Append(ctx, addition(name, octets, []byte("hello"))); err != nil {
			t.Fatal(err)
		}
		for _, p := range []*peer{leader, others[0]} {
			if _, err := p.Head(ctx, name); err != nil {
				t.Fatal(err)
			}
		}
		if content, err := readAll(ctx, others[0].Node, name, 100); err != nil || string(content) != "hello" {
			t.Fatalf("read %q, %v", content, err)
		}
		const want = `request ...
  propose
    journal
    quorum
    notify
  confirm
  confirm
  confirm
`
		if got := r.Tree(); got != want {
			t.Errorf("traced:\n%swant:\n%s", got, want)
		}
	})
}

// A fork that another node drives is traced there, with what it proposes to
// the groups of source and fork in turn.
func TestADriveIsTraced(t *testing.T) {
	var r tracetest.Recorder
	onTrio(t, follow(&r), func(t *testing.T, c *trio) {
		n := c.peers[0].Node
		source, fork := inGroup(n, 0, "source"), inGroup(n, 1, "fork")
		c.move(source, c.peers[1])
		c.move(fork, c.peers[2])
		mustCreate(t, n, creation(source, octets))
		ctx, _ := r.Request(t.Context(), "")
		if _, err := n.Create(ctx, forking(n, fork, source, stream.CurrentTail, 0)); err != nil {
			t.Fatal(err)
		}
		drives := r.Named("forward/drive")
		if len(drives) != 2 || drives[0].Remote || !drives[1].Remote {
			t.Fatalf("driven %d times:\n%s", len(drives), r.Tree())
		}
		if trace := drives[0].Context().Trace; drives[1].Context().Trace != trace {
			t.Errorf("the drive is in another trace:\n%s", r.Tree())
		}
		// Two proposals are forwarded by the node that received them.
		if calls := r.Named("forward/propose"); len(calls) < 4 {
			t.Errorf("traced:\n%s", r.Tree())
		}
		mustDelete(t, n, fork)
		mustDelete(t, n, source)
	})
}

// A flush links to the traced writes since the last one, on the node that makes it.
func TestAFlushLinksToWrites(t *testing.T) {
	var r tracetest.Recorder
	onTrio(t, follow(&r), func(t *testing.T, c *trio) {
		name := numbered(1)
		mustCreate(t, c.peers[0].Node, creation(name, octets))
		_, others := c.leads(name)
		ctx, _ := r.Request(t.Context(), "")
		if _, err := others[0].Append(ctx, addition(name, octets, []byte("hello"))); err != nil {
			t.Fatal(err)
		}
		for i := range 400 {
			mustAppend(t, others[0].Node, addition(name, octets, filler(i, 500)))
		}
		time.Sleep(5 * time.Second) // there is a flush, and then another one
		arrived, flushes := r.Named("forward/propose")[1], r.Named("flush")
		if len(flushes) != 1 || !slices.Equal(flushes[0].Links, []trace.Context{arrived.Context()}) || flushes[0].Ended.IsZero() {
			t.Errorf("flushes %+v\n%s", flushes, r.Tree())
		}
		mustDelete(t, c.peers[0].Node, name)
	})
}

// atCeiling is a tracer that may start no more traces. It counts those that it refuses.
type atCeiling struct {
	tracetest.Recorder
	refused atomic.Int64
}

func (a *atCeiling) Begin(ctx context.Context, _ string, _ []trace.Context) (context.Context, trace.Span) {
	a.refused.Add(1)
	return ctx, nil
}

func TestAFlushGoesOnWithoutItsTrace(t *testing.T) {
	var r atCeiling
	onTrio(t, func(c *trio) { c.tune = func(o *Options) { o.Tracer = &r } }, func(t *testing.T, c *trio) {
		n, name := c.peers[0].Node, numbered(1)
		mustCreate(t, n, creation(name, octets))
		ctx, _ := r.Request(t.Context(), "")
		for i := 0; r.refused.Load() == 0; i++ {
			if _, err := n.Append(ctx, addition(name, octets, filler(i, 500))); err != nil || i > 10_000 {
				t.Fatalf("append %d, and no flush yet: %v", i, err)
			}
			time.Sleep(10 * time.Millisecond)
		}
		mustDelete(t, n, name)
	})
}
