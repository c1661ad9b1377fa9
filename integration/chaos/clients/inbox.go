package clients

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"sync"
	"time"

	"ursula/integration/lib/linear"
	"ursula/integration/lib/wire"
)

// inbox follows its own streams with two requests at a time, a list and a prefix, and writes to
// them meanwhile. Message n of a stream is label n. Each step connects anew, to any node.
type inbox struct {
	script
	written [listedStreams]int // messages
	states  map[string]string  // states of the streams with the prefix, as in stateOf

	mu      sync.Mutex
	offsets [listedStreams]string
	got     [listedStreams]int
	seen    map[string]string // states; nil before the connection's first listing
}

const (
	listedStreams = 4
	inboxPrefix   = "inbox/"

	// inboxWait is how long the client waits for the report of its last write. It is longer than a
	// recovery, so a change that the server missed during a fault is noticed, and shorter than the
	// life of a connection.
	inboxWait = 45 * time.Second
)

func listed(n int) string { return fmt.Sprint("listed/", n) }

func stateOf(next string, closed bool) string { return fmt.Sprint(next, " ", closed) }

func newInbox(p baseClient) *inbox {
	in := &inbox{baseClient: p, states: map[string]string{}}
	in.plan, in.finish = in.choose, func() {}
	for n := range listedStreams {
		in.then(http.MethodPut, listed(n), nil, in.expect("", http.StatusCreated, http.StatusOK), asJSON())
	}
	return in
}

func (in *inbox) choose(context.Context) {
	n := in.random.IntN(listedStreams)
	in.written[n]++
	stored := func(reply wire.Reply) error {
		if reply.Status == http.StatusNoContent {
			// The server may repeat the append itself, and then reports a duplicate.
			return nil
		}
		return in.expect("", http.StatusOK)(reply)
	}
	in.then(http.MethodPost, listed(n), line(listed(n), in.written[n]-1), stored,
		append(wire.Producer("inbox", 0, in.written[n]-1), asJSON())...)

	name := fmt.Sprint(inboxPrefix, in.random.IntN(3))
	unchecked := func(wire.Reply) error { return nil } // other clients check writes
	switch _, exists := in.states[name]; {
	case exists && in.chance(3):
		in.then(http.MethodDelete, name, nil, unchecked)
	case !exists:
		in.then(http.MethodPut, name, nil, unchecked)
	case in.chance(4):
		in.then(http.MethodPost, name, nil, unchecked, wire.Closing())
	default:
		in.then(http.MethodPost, name, linear.Payload(in.token(), linear.MinSize), unchecked)
	}
	in.queueHead(name)
}

// queueHead queues a HEAD that updates the expected state of a stream below inboxPrefix.
func (in *inbox) queueHead(name string) {
	in.then(http.MethodHead, name, nil, func(reply wire.Reply) error {
		delete(in.states, name)
		if reply.OK() {
			in.states[name] = stateOf(reply.Next(), reply.Closed())
		}
		return nil
	})
}

func (in *inbox) step(ctx context.Context) {
	if in.world.ending.Load() || len(in.queue) > 0 {
		in.script.step(ctx)
		return
	}
	live, hangUp := context.WithCancel(ctx)
	var readers sync.WaitGroup
	defer readers.Wait()
	defer hangUp()
	in.seen = nil
	wanted := []wire.Wanted{{Stream: "listed/missing"}}
	for n, offset := range in.offsets {
		wanted = append(wanted, wire.Wanted{Stream: listed(n), Offset: offset})
	}
	var list, prefix connection
	listAt, prefixAt := in.world.nodes[in.anyNode()-1], in.world.nodes[in.anyNode()-1]
	readers.Go(func() {
		defer hangUp()
		reports, err := listAt.FollowList(live, wanted)
		list.read(in, reports, err, in.takeMessages)
	})
	readers.Go(func() {
		defer hangUp()
		reports, err := prefixAt.FollowPrefix(live, inboxPrefix)
		prefix.read(in, reports, err, in.stateTaker())
	})
	for range 1 + in.random.IntN(4) {
		in.script.step(ctx)
		if len(in.queue) > 0 {
			return
		}
	}
	in.await(live, &list, &prefix)
}

// await returns when both requests have reported all writes, or one has ended.
func (in *inbox) await(live context.Context, list, prefix *connection) {
	began := time.Now()
	for wait := think; live.Err() == nil; wait = min(2*wait, time.Second) {
		in.mu.Lock()
		messages, states := in.got == in.written, in.seen != nil && maps.Equal(in.seen, in.states)
		lacks := fmt.Sprintf("%v of %v messages, and the states %v of %v", in.got, in.written, in.seen, in.states)
		alive := time.Since(list.heard) < inboxWait/2 && time.Since(prefix.heard) < inboxWait/2
		in.mu.Unlock()
		switch {
		case messages && states:
			in.world.notes.count(kindFollowList, kindFollowPrefix)
			return
		case time.Since(began) > inboxWait:
			if !states {
				states = !in.refresh(live)
			}
			if alive && in.world.notes.settled() && !(messages && states) {
				in.world.notes.violation("the followers of many streams are behind: %s", lacks)
			}
			return
		}
		in.pause(live, wait)
	}
}

// refresh reads the states again, and reports whether they are as expected. A request that timed
// out may have taken effect after its repetition.
func (in *inbox) refresh(ctx context.Context) (same bool) {
	before := maps.Clone(in.states)
	for n := range 3 {
		in.queueHead(fmt.Sprint(inboxPrefix, n))
	}
	in.run(ctx)
	return len(in.queue) == 0 && maps.Equal(before, in.states)
}

// connection is one request of the inbox.
type connection struct{ heard time.Time } // guarded by inbox.mu

func (c *connection) read(in *inbox, reports *wire.Reports, err error, take func(wire.Report)) {
	if err != nil {
		return
	}
	defer reports.Close()
	for {
		report, err := reports.Next()
		if err != nil {
			return
		}
		// The event stands for a GET, which may fail during faults. The stream has left the list,
		// so the reader reconnects.
		if status, _ := report.Status.(float64); status >= http.StatusInternalServerError && !in.world.notes.settled() {
			return
		}
		in.mu.Lock()
		c.heard = time.Now()
		take(report)
		in.mu.Unlock()
	}
}

func (in *inbox) takeMessages(r wire.Report) {
	var n int
	if _, err := fmt.Sscanf(r.Stream, "listed/%d", &n); err != nil || r.Event == "delayed" {
		return
	}
	if r.Event != "data" {
		in.world.notes.violation("the follower of a list gets %+v", r)
		return
	}
	for _, message := range r.Messages {
		if string(message) != label(r.Stream, in.got[n]) {
			in.world.notes.violation("the follower of a list gets message %s of %s, and wants %d", message, r.Stream, in.got[n])
		}
		in.got[n]++
	}
	in.offsets[n] = r.Next
}

// stateTaker returns the consumer of one connection's reports about the prefix.
func (in *inbox) stateTaker() func(wire.Report) {
	states := map[string]string{}
	return func(r wire.Report) {
		switch r.Event {
		case "listing":
			states = map[string]string{}
		case "listed":
			in.seen = states
		case "stream":
			states[r.Stream] = stateOf(r.Next, r.Status == "Closed")
		case "deleted":
			delete(states, r.Stream)
		}
	}
}
