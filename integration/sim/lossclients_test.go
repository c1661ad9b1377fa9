package sim

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"ursula/integration/lib/wire"
)

// lossClients use a cluster before and after it loses acknowledged appends. They are a producer, a
// subscriber, forks, and readers that have saved offsets or stay connected.
type lossClients struct {
	*scene
	streams []*lossStream
	jobs    *lossStream // has the subscriber
	quiet   *lossStream // loses nothing
	// vanished has the streams whose creation is lost.
	vanished []*lossStream
	readers  []*lossReader
}

// lossStream is what the clients know of a stream. All appends have the same size, so that new ones
// end at the positions of lost ones.
type lossStream struct {
	name    string
	lines   []string
	offsets []string // before each line, and after the last one
	seq     int      // the producer's next number

	lost   []string // the offsets after the lost appends
	resume string   // where the lost appends began
}

func (l *lossStream) tail() string { return l.offsets[len(l.offsets)-1] }

// incarnationIn returns 0 for an invalid offset.
func incarnationIn(offset string) uint64 {
	_, digits, _ := strings.Cut(offset, "_")
	number, _ := strconv.ParseUint(digits, 10, 64)
	return number / 10
}

// namesIn returns names of streams that are in a group until it splits.
func (s *scene) namesIn(group uint32, prefix string, count int) (names []string) {
	for i := 0; len(names) < count; i++ {
		if name := fmt.Sprint(prefix, "-", i); s.Plan.StartsIn(group, name) {
			names = append(names, name)
		}
	}
	return names
}

const lossSubscription = "__ds/subscriptions/worker"

// newLossClients writes what will survive, to the named streams and to some others.
func newLossClients(s *scene, names []string) *lossClients {
	c := &lossClients{scene: s}
	c.send(http.MethodPut, "wakes", nil)
	c.send(http.MethodPut, lossSubscription, map[string]any{"type": "pull-wake", "pattern": "jobs", "wake_stream": "wakes"})
	for _, name := range append(names, "jobs", "quiet") {
		l := c.create(name)
		c.produce(l, "kept")
		c.produce(l, "kept")
		c.streams = append(c.streams, l)
	}
	c.jobs, c.quiet = c.streams[len(names)], c.streams[len(names)+1]
	fork := c.fork("fork", c.streams[0], 1)
	c.produce(fork, "kept")
	c.streams = append(c.streams, fork)
	c.work(c.jobs.offsets[0])
	for _, l := range []*lossStream{c.streams[0], c.quiet} {
		c.readers = append(c.readers, c.follow(l, "sse"), c.follow(l, "long-poll"))
	}
	time.Sleep(time.Second) // until all voters have stored everything
	return c
}

func (c *lossClients) node() wire.Patient { return wire.Patient{Client: c.client(c.Nodes()[0])} }

// send sends a request with a body in JSON, which must succeed.
func (c *lossClients) send(method, target string, body any, fields ...wire.Field) wire.Reply {
	var text []byte
	if body != nil {
		text, _ = json.Marshal(body) // maps of strings always encode
	}
	return c.succeed(c.node().Do(context.Background(), method, target, text, append(fields, wire.Type("application/json"))...))
}

// want returns a function that demands a status of a request.
func (c *lossClients) want(status int, what ...any) func(wire.Reply, error) wire.Reply {
	return func(reply wire.Reply, err error) wire.Reply {
		if err != nil || reply.Status != status {
			c.must(fmt.Errorf("%s: %v (%v), want %d", fmt.Sprint(what...), reply, err, status))
		}
		return reply
	}
}

func (c *lossClients) create(name string, fields ...wire.Field) *lossStream {
	created := c.want(http.StatusCreated, "create ", name)(c.node().Create(context.Background(), name, nil, fields...))
	return &lossStream{name: name, offsets: []string{created.Next()}}
}

// fork creates a fork with so many lines of its source. They keep their offsets.
func (c *lossClients) fork(name string, source *lossStream, lines int) *lossStream {
	l := c.create(name, wire.ForkOf(source.name, source.offsets[lines], 0)...)
	l.lines, l.offsets = slices.Clone(source.lines[:lines]), append(slices.Clone(source.offsets[:lines]), l.tail())
	if l.tail() != source.offsets[lines] {
		c.must(fmt.Errorf("the fork of %s at %s ends at %s", source.name, source.offsets[lines], l.tail()))
	}
	return l
}

// append adds a line with a word of four letters.
func (c *lossClients) append(l *lossStream, word string, fields ...wire.Field) {
	line := fmt.Sprintf("%-10s %s %2d\n", l.name, word, len(l.lines))
	reply := c.succeed(c.node().Append(context.Background(), l.name, []byte(line), fields...))
	l.lines, l.offsets = append(l.lines, line), append(l.offsets, reply.Next())
}

// produce appends as the stream's producer.
func (c *lossClients) produce(l *lossStream, word string) {
	c.append(l, word, wire.Producer("producer", 0, l.seq)...)
	l.seq++
}

// work claims the subscription, which must offer the jobs from an offset to their tail, and
// acknowledges them.
func (c *lossClients) work(from string) {
	var lease struct {
		WakeID     string `json:"wake_id"`
		Generation uint64
		Token      string
		Streams    []struct {
			Acked string `json:"acked_offset"`
			Tail  string `json:"tail_offset"`
		}
	}
	c.await(func() error {
		reply, err := c.node().Do(context.Background(), http.MethodPost, lossSubscription+"/claim", []byte(`{"worker":"w"}`), wire.Type("application/json"))
		if err != nil || !reply.OK() {
			return fmt.Errorf("claim the subscription: %v (%v)", reply, err)
		}
		return json.Unmarshal(reply.Body, &lease)
	})
	if len(lease.Streams) != 1 || lease.Streams[0].Acked != from || lease.Streams[0].Tail != c.jobs.tail() {
		c.must(fmt.Errorf("the subscription offers %+v, want the jobs from %s to %s", lease.Streams, from, c.jobs.tail()))
	}
	acks := []map[string]string{{"stream": c.jobs.name, "offset": c.jobs.tail()}}
	c.send(http.MethodPost, lossSubscription+"/ack", map[string]any{"wake_id": lease.WakeID, "generation": lease.Generation, "acks": acks, "done": true},
		wire.Field{Name: "Authorization", Value: "Bearer " + lease.Token})
}

// writeToLose makes changes of every kind, all of which the cluster must lose next.
func (c *lossClients) writeToLose() {
	acked := c.jobs.tail()
	losers := slices.DeleteFunc(slices.Clone(c.streams), func(l *lossStream) bool { return l == c.quiet })
	c.vanished = []*lossStream{c.create("late")}
	for _, l := range slices.Concat(losers, c.vanished) {
		c.produce(l, "lost")
		c.produce(l, "lost")
	}
	c.work(acked)
	fork := c.fork("late-fork", c.streams[0], 1)
	c.produce(fork, "lost")
	c.produce(fork, "lost")
	c.vanished = append(c.vanished, fork)
	c.forget(2, slices.Concat(losers, c.vanished)...)
}

// writeOneToLose is writeToLose for a single entry of the log.
func (c *lossClients) writeOneToLose() {
	c.produce(c.streams[0], "lost")
	c.forget(1, c.streams[0])
}

// forget lets the live readers catch up, and then notes that the last appends are lost.
func (c *lossClients) forget(appends int, streams ...*lossStream) {
	time.Sleep(scenePause) // until all voters have stored them
	c.awaitReaders()
	for _, r := range c.readers {
		if slices.Contains(streams, r.stream) {
			r.last = strings.Join(r.stream.lines, "")
		}
	}
	for _, l := range streams {
		kept := len(l.lines) - appends
		l.lost, l.resume = slices.Clone(l.offsets[kept+1:]), l.offsets[kept]
		l.lines, l.offsets = l.lines[:kept], l.offsets[:kept+1]
	}
}

// check lets each stream grow up to its lost bytes, through them and beyond, and checks the offsets
// at each step.
func (c *lossClients) check() {
	acked := c.jobs.tail()
	c.checkOffsets()
	for range 3 {
		for _, l := range c.streams {
			c.append(l, "anew")
		}
		c.checkOffsets()
	}
	c.checkProducers()
	c.checkForks()
	c.work(acked)
	c.awaitReaders()
	for _, old := range c.vanished {
		c.want(http.StatusNotFound, "read ", old.name)(c.node().Read(context.Background(), old.name, wire.Start))
		l := c.create(old.name)
		for range 4 {
			c.append(l, "anew")
		}
		l.lost, l.resume = old.lost, l.offsets[0]
		c.streams = append(c.streams, l)
	}
	c.checkOffsets()
}

// checkOffsets reads from every offset that was ever issued, at every server.
func (c *lossClients) checkOffsets() {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	for _, server := range c.Servers() {
		reader := wire.Patient{Client: c.client(server)}
		for _, l := range c.streams {
			for i, offset := range l.lost {
				mode := []string{"", "&live=long-poll", "&live=sse"}[(i+len(l.lines))%3]
				what := fmt.Sprintf("a read of %s at %s from the lost offset %s%s, with the tail at %s", l.name, server, offset, mode, l.tail())
				if reply := c.want(http.StatusGone, what)(reader.Read(ctx, l.name, offset+mode)); reply.Next() != l.resume {
					c.must(fmt.Errorf("%s is sent to %q, want %s", what, reply.Next(), l.resume))
				}
			}
			for i, offset := range l.offsets {
				what := fmt.Sprintf("a read of %s at %s from %s", l.name, server, offset)
				reply := c.want(http.StatusOK, what)(reader.Read(ctx, l.name, offset))
				if want := strings.Join(l.lines[i:], ""); string(reply.Body) != want || reply.Next() != l.tail() {
					c.must(fmt.Errorf("%s gets %q up to %s, want %q up to %s", what, reply.Body, reply.Next(), want, l.tail()))
				}
			}
		}
	}
}

// checkProducers demands that a producer is told of its lost appends, and of no others.
func (c *lossClients) checkProducers() {
	for _, l := range c.streams {
		if len(l.lost) > 0 {
			next, what := wire.Producer("producer", 0, l.seq), "the producer of "+l.name+" goes on after its lost appends"
			reply := c.want(http.StatusConflict, what)(c.node().Do(context.Background(), http.MethodPost, l.name, []byte("gap"), next...))
			l.seq -= len(l.lost)
			if expected := reply.Header.Get("Producer-Expected-Seq"); expected != strconv.Itoa(l.seq) {
				c.must(fmt.Errorf("%s, and is sent to number %q, want %d", what, expected, l.seq))
			}
		}
		repeated := wire.Producer("producer", 0, l.seq-1)
		c.want(http.StatusNoContent, "repeat an append to ", l.name)(c.node().Do(context.Background(), http.MethodPost, l.name, []byte("twice"), repeated...))
		c.produce(l, "more")
	}
}

// checkForks forks a stream in its lost bytes, before them, and after its renewal.
func (c *lossClients) checkForks() {
	source := c.streams[0]
	c.want(http.StatusBadRequest, "a fork at a lost offset")(c.node().Create(context.Background(), "no-fork", nil, wire.ForkOf(source.name, source.lost[0], 0)...))
	early, late := c.fork("early-fork", source, 1), c.fork("whole-fork", source, len(source.lines))
	late.lost, late.resume = source.lost, source.resume
	for _, l := range []*lossStream{early, late} {
		c.append(l, "anew")
		c.streams = append(c.streams, l)
	}
}

// lossReader follows a stream at the edge, if there is one. It reconnects until it gets 410.
type lossReader struct {
	stream *lossStream
	mode   string
	last   string // what it had when its stream lost appends; "" if that has lost none

	mu      sync.Mutex
	content string
	refusal int // the status that has ended it
}

// follow starts a reader, which ends with the cluster.
func (c *lossClients) follow(l *lossStream, mode string) *lossReader {
	server := c.Servers()[len(c.Servers())-1]
	r, client, offset := &lossReader{stream: l, mode: mode}, c.client(server), wire.Start
	take := func(data []byte, next string) {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.content, offset = r.content+string(data), next
	}
	connect := func() (status int) {
		if mode == "long-poll" {
			reply, err := client.Poll(c.lasting, l.name, offset)
			if err == nil && reply.OK() {
				take(reply.Body, reply.Next())
			}
			return reply.Status
		}
		events, err := client.Follow(c.lasting, l.name, offset)
		if refusal, ok := errors.AsType[*wire.StatusError](err); ok {
			return refusal.Status
		} else if err != nil {
			return 0
		}
		defer events.Close()
		for batch, err := events.Next(); err == nil; batch, err = events.Next() {
			take(batch.Data, batch.Next)
		}
		return http.StatusOK
	}
	go func() {
		for sleep(c.lasting, scenePause) {
			if status := connect(); status >= 400 && status < 500 {
				r.mu.Lock()
				defer r.mu.Unlock()
				r.refusal = status
				return
			}
		}
	}()
	return r
}

// awaitReaders waits until each reader has its whole stream. One that has read lost bytes must get
// 410 instead, and nothing more.
func (c *lossClients) awaitReaders() {
	for _, r := range c.readers {
		content, refusal := strings.Join(r.stream.lines, ""), 0
		if r.last != "" {
			content, refusal = r.last, http.StatusGone
		}
		c.await(func() error {
			r.mu.Lock()
			defer r.mu.Unlock()
			if r.content != content || r.refusal != refusal {
				return fmt.Errorf("the reader of %s by %s has %q and the refusal %d, want %q and %d", r.stream.name, r.mode, r.content, r.refusal, content, refusal)
			}
			return nil
		})
	}
}
