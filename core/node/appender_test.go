package node

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"ursula/core/base/rpc"
	"ursula/core/node/replica"
	"ursula/core/replication/forward"
	"ursula/core/store"
	"ursula/core/stream"
)

// starter adds rpc.Starter to the calls of a node. A call is delivered when its outbox is flushed.
type starter struct {
	rpc.Caller
	cluster *trio
	fault   error // rpc.ErrUnreachable drops each request, and any other error each answer
}

func withStarter(fault error) func(*trio) {
	return func(c *trio) { c.tune = func(o *Options) { o.Cluster.Calls = starter{o.Cluster.Calls, c, fault} } }
}

func (s starter) Start(_ rpc.Until, peer string, _ rpc.Method, payload []byte, to rpc.Receiver) (rpc.Outbox, error) {
	n := s.cluster.peers[slices.Index(s.cluster.ids(), peer)].answers.Load()
	return &startedCall{forward.NewServer(n.Peer()), bytes.Clone(payload), to, s.fault}, nil
}

type startedCall struct {
	server  *forward.Server
	payload []byte
	to      rpc.Receiver
	fault   error
}

func (c *startedCall) Flush() {
	if c.fault == rpc.ErrUnreachable {
		c.to.Receive(nil, c.fault)
	} else if !c.server.BeginAll(c.payload, c) {
		c.to.Receive(c.server.Answer(context.Background(), rpc.ProposeAll, "", c.payload))
	}
}

func (c *startedCall) Answer(answer []byte) { c.to.Receive(answer, c.fault) }
func (*startedCall) Send()                  {}

// appendOutcome is a store.AppendReply. A second outcome panics.
type appendOutcome chan error

func (o appendOutcome) Appended(_ stream.Result, err error) {
	o <- err
	close(o)
}

// pipelined returns a pipeline with an append for each word. producer may be empty.
func pipelined(t *testing.T, name stream.Name, producer, words string) (appends []*store.Append) {
	for i, word := range strings.Fields(words) {
		a := &store.Append{Context: t.Context(), Command: *addition(name, "text/plain", []byte(word)), Follows: i > 0, Reply: make(appendOutcome, 1)}
		if producer != "" {
			a.Command.Producer = stream.Producer{ID: producer, Seq: uint64(i)}
		}
		appends = append(appends, a)
	}
	return appends
}

// wantAppended begins appends and waits for them. Those without an entry in errs must succeed.
func wantAppended(t *testing.T, n *Node, appends []*store.Append, errs ...error) {
	t.Helper()
	borrowed := slices.Clone(appends)
	n.Appender.BeginAppends(borrowed)
	clear(borrowed)
	errs = append(errs, make([]error, len(appends))...)
	for i, a := range appends {
		if err := <-a.Reply.(appendOutcome); !errors.Is(err, errs[i]) {
			t.Errorf("append %d: %v, want %v", i, err, errs[i])
		}
	}
}

// onEachRoute runs a test with a new stream through each node: its leader, the followers, and nodes
// that have no replica, like an edge.
func onEachRoute(t *testing.T, fault error, test func(t *testing.T, through, leader *Node, name stream.Name)) {
	onMoving(t, func(c *trio) { withOneGroup(c); withStarter(fault)(c) }, func(t *testing.T, m *moving) {
		for i, p := range m.peers {
			mustCreate(t, p.Node, creation(numbered(i), "text/plain"))
			settled()
			test(t, p.Node, m.leader(0).Node, numbered(i))
		}
	})
}

func TestAPipelineSharesOneLogEntry(t *testing.T) {
	onEachRoute(t, nil, func(t *testing.T, through, leader *Node, name stream.Name) {
		// This puts the stream in the cache.
		mustAppend(t, through, addition(name, "text/plain", []byte(">")))
		applied := func() uint64 { synctest.Wait(); return leader.group(name).Raft.Applied() }
		before, appends := applied(), pipelined(t, name, "", "a refused b c d")
		appends[1].Command.ContentType = "text/html"
		wantAppended(t, through, appends, nil, stream.ErrContentType)
		if entries := applied() - before; entries != 1 {
			t.Errorf("%s: %d entries", name, entries)
		}
		wantContent(t, through, name, ">abcd")
	})
}

func TestAPipelineThatWasNotDeliveredIsRetriedInOrder(t *testing.T) {
	onEachRoute(t, rpc.ErrUnreachable, func(t *testing.T, through, _ *Node, name stream.Name) {
		wantAppended(t, through, pipelined(t, name, "", "a b c d e f"))
		wantContent(t, through, name, "abcdef")
	})
}

func TestAPipelineWhoseAnswerIsLostIsStoredOnce(t *testing.T) {
	onEachRoute(t, io.EOF, func(t *testing.T, through, leader *Node, name stream.Name) {
		if through == leader {
			return
		}
		mustAppend(t, through, addition(name, "text/plain", []byte(">")))
		wantAppended(t, through, pipelined(t, name, "p", "a b c"))

		// The resent append has a stale epoch by then, but that does not mean that it has failed.
		appends := pipelined(t, name, "q", "d e f")
		appends[1].Command.Producer, appends[2].Command.Producer = stream.Producer{ID: "q", Epoch: 1}, stream.Producer{}
		wantAppended(t, through, appends, store.ErrUnavailable, nil, store.ErrUnavailable)
		wantContent(t, through, name, ">abcdef")
	})
}

func TestPipelinesOfManyStreamsStayInOrder(t *testing.T) {
	const streams = 30
	test := func(t *testing.T, n *Node) {
		var appends []*store.Append
		for i := range streams {
			mustCreate(t, n, creation(numbered(i), "text/plain"))
			appends = append(appends, pipelined(t, numbered(i), strings.Repeat("p", i%2), strings.Repeat("a b c ", 40))...)
		}
		wantAppended(t, n, appends)
		for i := range streams {
			wantContent(t, n, numbered(i), strings.Repeat("abc", 40))
		}
	}
	onEachEngine(t, test)
	onTrio(t, withStarter(nil), func(t *testing.T, c *trio) { test(t, c.peers[0].Node) })
}

// Before the cluster is upgraded, only the range of sequence numbers cannot be proposed at once.
// The next append must not overtake it.
func TestAnAppendThatWaitsHoldsBackItsPipeline(t *testing.T) {
	onTrio(t, func(c *trio) {
		c.tune = func(o *Options) { o.Cluster.FeatureVersion = func() uint64 { return 1 } }
	}, func(t *testing.T, c *trio) {
		leader, _ := c.leads("v1/a")
		mustCreate(t, leader.Node, creation("v1/a", "text/plain"))
		appends := pipelined(t, "v1/a", "", "a range b")
		appends[1].Command.Producer, appends[1].Command.SeqSpan = stream.Producer{ID: "p", Seq: 2}, 2
		appends[1].Reply = make(appendOutcome) // unbuffered, so the append stays in progress
		leader.Appender.BeginAppends(appends)
		settled()
		c.wantContent("v1/a", "a")
		if err := <-appends[1].Reply.(appendOutcome); !errors.Is(err, replica.ErrEarlierVersion) {
			t.Errorf("the range: %v", err)
		}
		settled()
		c.wantContent("v1/a", "ab")
	})
}
