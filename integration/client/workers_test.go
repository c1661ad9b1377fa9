package client

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/wire"
)

// workerStep is a step of a case in testdata/workers.json, which describes them.
type workerStep struct {
	Do, Worker, Stream, Request, Text string
	Message                           any
	Messages                          []any
	With                              []string
	Options, Record                   map[string]any
	Attempt, Skipped                  int
	Paused                            bool
}

// runWorkerCases runs the cases that all workers share, concurrently, with the workers of a driver.
func runWorkerCases(t *testing.T, cmd *exec.Cmd) {
	var table struct {
		About []string
		Steps map[string]string
		Cases []struct {
			Name  string
			Steps []workerStep
		}
	}
	text, err := os.ReadFile("testdata/workers.json")
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.DisallowUnknownFields()
	if err = cmp.Or(err, decoder.Decode(&table)); err != nil {
		t.Fatal(err)
	}
	server, driver := harness.Start(t, harness.Config{}).URL(), startWorkerDriver(t, cmd)
	var running sync.WaitGroup
	defer running.Wait()
	for n, test := range table.Cases {
		running.Go(func() {
			t.Run(test.Name, func(t *testing.T) {
				bucket := fmt.Sprintf("case-%03d", n)
				c := &workerCase{
					t: t, driver: driver, link: newWorkerLink(t, server), bucket: bucket,
					root: server + "/v1/buckets/" + bucket + "/stream", tails: map[string]string{},
				}
				c.must(http.MethodPut, server+"/"+bucket, struct{}{})
				for _, c.step = range test.Steps {
					c.run()
				}
			})
		})
	}
}

// workerCase is the state of one case. Its streams begin with the name of its bucket, so that a
// report shows which case it concerns.
type workerCase struct {
	t            *testing.T
	driver       *workerDriver
	link         *workerLink
	bucket, root string
	step         workerStep
	tails        map[string]string // by URL, after the stream's creation
	calls        []workerEvent     // those that steps have expected
}

func (c *workerCase) run() {
	s, name := c.step, c.bucket+"/"+c.step.Stream
	stream, worker := c.root+"/"+c.bucket+"/"+url.PathEscape(s.Stream), c.bucket+" "+cmp.Or(s.Worker, "first")
	switch s.Do {
	case "create":
		c.tails[stream] = c.must(http.MethodPut, stream, s.Messages).Next()
	case "append":
		c.must(http.MethodPost, stream, s.Messages)
	case "delete":
		c.must(http.MethodDelete, stream, nil)
	case "trim":
		c.must(http.MethodPut, c.root+"/__ds/snapshot/"+name+"?offset="+c.tails[stream], struct{}{})
		c.must(http.MethodPut, c.root+"/__ds/retention/"+name+"?offset="+c.tails[stream], nil)
	case "expire":
		c.until(func() bool { // after a stall, the server may never have seen the stream
			c.must(http.MethodPut, stream, s.Messages, "Stream-Expires-At", time.Now().Add(2*time.Second).Format(time.RFC3339Nano))
			c.until(func() bool { return c.send(http.MethodHead, stream, nil).Gone() })
			return c.status().Skipped > 0
		})
	case "subscribe":
		c.must(http.MethodPut, c.root+"/wakes-w", []any{})
		c.must(http.MethodPut, c.subscription(), map[string]any{
			"type": "pull-wake", "pattern": c.bucket + "/*", "wake_stream": "wakes-w", "start": "beginning", "lease_ttl_ms": 300_000,
		})
	case "unsubscribe":
		c.must(http.MethodDelete, c.subscription(), nil)
	case "record":
		c.record(name)
	case "fence":
		_, _, lease := c.link.state("")
		c.must(http.MethodPost, c.subscription()+"/release", lease, "Authorization", "Bearer "+lease.Token)
	case "fail":
		c.link.fail(s.Request, s.With)
	case "failed":
		c.until(func() bool { _, left, _ := c.link.state(s.Request); return left == 0 })
	case "answered":
		before, _, _ := c.link.state(s.Request)
		c.until(func() bool { now, _, _ := c.link.state(s.Request); return now >= before+2 })
	case "start":
		options := map[string]any{"pattern": c.bucket + "/*", "lanes": 8, "grace": 0}
		maps.Copy(options, s.Options)
		c.command(workerCommand{Do: s.Do, Worker: worker, Server: c.link.url, Bucket: c.bucket, Options: options})
		c.t.Cleanup(func() { c.command(workerCommand{Do: "stop", Worker: worker}) })
	case "stop":
		c.command(workerCommand{Do: s.Do, Worker: worker})
		c.await("stopping", func(e workerEvent) bool { return e.Worker == worker })
	case "ended":
		if e := c.await(s.Do, func(e workerEvent) bool { return e.Worker == worker }); e.Text != s.Text {
			c.fatal("the worker has ended with %q", e.Text)
		}
	case "call":
		c.expectCall(worker)
	case "return", "throw":
		c.command(workerCommand{Do: s.Do, Call: c.lastCall()})
	case "cancelled":
		c.await(s.Do, func(e workerEvent) bool { return e.Call == c.lastCall() })
	case "reported":
		c.await("report", func(e workerEvent) bool { return strings.Contains(e.Text, s.Text) })
	case "none":
		if events := c.driver.seen(s.Text, c.bucket); len(events) > 0 {
			c.fatal("there are such events")
		}
	case "status":
		c.until(func() bool { return c.status().shows(name, s) })
	case "acknowledged":
		c.until(func() bool { backlog := c.status().Backlog; return backlog != nil && backlog.Streams == 0 })
	case "woken":
		c.until(func() bool { return c.must(http.MethodHead, c.root+"/wakes-w", nil).Next() > c.firstWake() })
	case "trimmed":
		c.until(func() bool { return c.send(http.MethodGet, c.root+"/wakes-w?offset="+c.firstWake(), nil).Gone() })
	default:
		c.fatal("there is no such step")
	}
}

// firstWake returns the offset of the beginning of the default wake stream.
func (c *workerCase) firstWake() string {
	_, incarnation, _ := strings.Cut(c.must(http.MethodHead, c.root+"/wakes-w", nil).Next(), "_")
	return fmt.Sprintf("%016d_%s", 0, incarnation)
}

// expectCall checks the next call. Leases outlast the tests, so a stall causes none.
func (c *workerCase) expectCall(worker string) {
	c.until(func() bool { return len(c.driver.seen("call", c.bucket)) > len(c.calls) })
	s, e := c.step, c.driver.seen("call", c.bucket)[len(c.calls)]
	c.calls = append(c.calls, e)
	attempt := cmp.Or(s.Attempt, 1)
	if e.Worker != worker || !reflect.DeepEqual(e.Message, s.Message) || e.Skipped != s.Skipped || attempt > 0 && e.Attempt != attempt ||
		s.Stream != "" && e.Stream != c.bucket+"/"+s.Stream {
		c.fatal("the call is %+v", e)
	}
}

// lastCall returns the number of the last call with the step's message.
func (c *workerCase) lastCall() int {
	for _, e := range slices.Backward(c.calls) {
		if reflect.DeepEqual(e.Message, c.step.Message) {
			return e.Call
		}
	}
	c.fatal("no call has had the message")
	return 0
}

// record stores an attempt, as an earlier worker has.
func (c *workerCase) record(name string) {
	var lease heldLease
	c.until(func() bool {
		reply := c.send(http.MethodPost, c.subscription()+"/claim", map[string]string{"worker": "earlier"})
		return reply.OK() && json.Unmarshal(reply.Body, &lease) == nil
	})
	attempt := maps.Clone(c.step.Record)
	for _, s := range c.status().Streams {
		if s.Path == name {
			attempt["stream"], attempt["offset"] = name, s.Acked
		}
	}
	ack := map[string]any{"wake_id": lease.WakeID, "generation": lease.Generation, "attempts": []any{attempt}, "done": true}
	c.must(http.MethodPost, c.subscription()+"/ack", ack, "Authorization", "Bearer "+lease.Token)
}

type subscriptionStatus struct {
	Skipped int `json:"skipped_bytes"`
	Backlog *struct{ Streams int }
	Streams []struct {
		Path    string
		Acked   string `json:"acked_offset"`
		Attempt map[string]any
	}
}

// shows reports whether a stream has the attempt of a step.
func (status subscriptionStatus) shows(name string, step workerStep) bool {
	for _, s := range status.Streams {
		text, _ := s.Attempt["error"].(string)
		pause, _ := s.Attempt["retry_in_ms"].(float64)
		delete(s.Attempt, "error")
		delete(s.Attempt, "retry_in_ms")
		if s.Path == name && maps.Equal(s.Attempt, step.Record) && strings.Contains(text, step.Text) && (pause > 0 || !step.Paused) {
			return true
		}
	}
	return false
}

func (c *workerCase) subscription() string { return c.root + "/__ds/subscriptions/w" }

func (c *workerCase) status() (status subscriptionStatus) {
	c.check(json.Unmarshal(c.must(http.MethodGet, c.subscription(), nil).Body, &status))
	return status
}

// send sends a request to the server itself. header has names and values in turn.
func (c *workerCase) send(method, target string, body any, header ...string) wire.Reply {
	var content []byte
	var err error
	if body != nil {
		content, err = json.Marshal(body)
		c.check(err)
	}
	r, err := http.NewRequestWithContext(c.t.Context(), method, target, bytes.NewReader(content))
	c.check(err)
	r.Header.Set("Content-Type", "application/json")
	for pair := range slices.Chunk(header, 2) {
		r.Header.Set(pair[0], pair[1])
	}
	reply, err := wire.Send(r)
	c.check(err)
	return reply
}

func (c *workerCase) must(method, target string, body any, header ...string) wire.Reply {
	reply := c.send(method, target, body, header...)
	if !reply.OK() {
		c.fatal("%s %s: %v", method, target, reply)
	}
	return reply
}

func (c *workerCase) command(command workerCommand) { c.check(c.driver.send(command)) }

func (c *workerCase) await(kind string, wanted func(workerEvent) bool) (event workerEvent) {
	c.until(func() bool {
		events := c.driver.seen(kind, c.bucket)
		at := slices.IndexFunc(events, wanted)
		if at >= 0 {
			event = events[at]
		}
		return at >= 0
	})
	return event
}

// until has a deadline only to show which step hangs.
func (c *workerCase) until(holds func() bool) {
	for deadline := time.Now().Add(90 * time.Second); !holds(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(deadline) {
			c.fatal("it does not happen")
		}
	}
}

func (c *workerCase) check(err error) {
	if err != nil {
		c.fatal("%v", err)
	}
}

func (c *workerCase) fatal(format string, args ...any) {
	var events []workerEvent
	for _, kind := range []string{"call", "cancelled", "report", "ended"} {
		events = append(events, c.driver.seen(kind, c.bucket)...)
	}
	c.t.Fatalf("step %+v: %s\nevents: %+v", c.step, fmt.Sprintf(format, args...), events)
}
