package server

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"ursula/cmd/ursula/coldstore"
	"ursula/cmd/ursula/config"
	"ursula/integration/lib/wire"
)

// Readers are woken by events here or not at all within a test: the timeouts are far
// beyond what a step waits.
const (
	readersTimeout = 10 * time.Minute
	stepTimeout    = 30 * time.Second
)

// tailed is a cluster of three with a stream, which is followed at each node by SSE
// and by long-poll.
type tailed struct {
	t       *testing.T
	lanes   *lanes
	servers []running
	writer  wire.Patient
	readers []*tailReader
	want    string
}

// follow starts a cluster over lanes, in which every node has the stream.
func follow(t *testing.T, l *lanes) *tailed {
	t.Helper()
	return followOf(t, l, 0)
}

// followOf does the same, with so many replicas of the stream.
func followOf(t *testing.T, l *lanes, replicas int) *tailed {
	t.Helper()
	l.ctx = t.Context()
	var store coldstore.Description
	if replicas > 0 {
		store = inS3(t)
	}
	f := &tailed{t: t, lanes: l}
	f.servers = runTuned(t, func(_ int, s *Server) { s.asMember().tuneBus = l.tune }, trio(t, func() config.Config {
		k := plain(t)
		k.LongPollTimeout, k.SSERotate = readersTimeout, readersTimeout
		if replicas > 0 {
			k.Cluster.Replicas, k.Groups, k.Cold.Store = replicas, 5, store
		}
		return k
	})...)
	f.create()
	for _, s := range f.servers {
		f.read(s, true)
		f.read(s, false)
	}
	return f
}

// writeAt has a node take what is written from now on.
func (f *tailed) writeAt(s running) { f.writer = clientOf(s) }

// create creates the stream at the first node.
func (f *tailed) create() {
	f.t.Helper()
	f.writeAt(f.servers[0])
	f.must(f.writer.Create(f.t.Context(), "a", nil))
}

// read begins to follow the stream at a server, by SSE or by long-poll.
func (f *tailed) read(s running, sse bool) {
	r := &tailReader{node: wire.New(strings.TrimSuffix(s.url, wire.Root)), sse: sse, changed: make(chan struct{}, 1)}
	f.readers = append(f.readers, r)
	var ended sync.WaitGroup
	ended.Go(func() { r.run(f.t.Context()) })
	f.t.Cleanup(ended.Wait)
}

func (f *tailed) must(r wire.Reply, err error) {
	f.t.Helper()
	if err != nil || !r.OK() {
		f.t.Fatalf("%v, %v", r, err)
	}
}

// step appends so many messages through one node, and waits until all readers at all
// nodes have them.
func (f *tailed) step(messages int) {
	f.t.Helper()
	ctx, cancel := context.WithTimeout(f.t.Context(), stepTimeout)
	defer cancel()
	for range messages {
		message := fmt.Sprintf("%d ", len(f.want))
		f.must(f.writer.Append(ctx, "a", []byte(message)))
		f.want += message
	}
	for i, r := range f.readers {
		if err := r.await(ctx, f.want); err != nil {
			f.t.Fatalf("node %d, SSE %v: %v", i/2+1, r.sse, err)
		}
	}
}

// steps are lone messages and bursts.
func (f *tailed) steps(rounds int) {
	f.t.Helper()
	for range rounds {
		f.step(1)
		f.step(1)
		f.step(20)
	}
}

// hinted steps until the bus has delivered a new append with its bytes. Readers may not need the
// hint: it passes more goroutines than Raft's commit, so in a busy process the replica always wins.
func (f *tailed) hinted() {
	f.t.Helper()
	tail := uint64(len(f.want))
	f.until("a new append arrives as a hint", func(_, _ tally) bool { return f.lanes.lastAppend().To > tail })
}

// arrived steps until an event has come over the bus, of use or not.
func (f *tailed) arrived() {
	f.t.Helper()
	f.until("an event arrives", func(before, now tally) bool { return now.received > before.received })
}

// parted steps until no server is joined to another by the bus.
func (f *tailed) parted() {
	f.t.Helper()
	f.until("the routes end", func(_, now tally) bool { return now.routes == 0 })
}

func (f *tailed) until(what string, done func(before, now tally) bool) {
	f.t.Helper()
	for before, end := f.count(), time.Now().Add(stepTimeout); !done(before, f.count()); f.step(1) {
		if time.Now().After(end) {
			f.t.Fatalf("waited in vain until %s: first %+v, then %+v", what, before, f.count())
		}
	}
}

// tally is what the buses of all nodes do, and of what use it is.
type tally struct {
	hints, received uint64
	routes          int
}

func (f *tailed) count() (all tally) {
	for _, s := range f.servers {
		bus := s.asMember().bus.Load().Stats()
		all.hints += s.feed.Hints()
		all.received += uint64(bus.Received)
		all.routes += bus.Routes
	}
	return all
}
