package lean

import (
	"context"
	"fmt"
	"net/http"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"ursula/core/httpapi/async"
	"ursula/core/httpapi/conns"
)

const getRoot = "GET / HTTP/1.1\r\nHost: x\r\n\r\n"

// visitLoops returns when each loop has served a new connection, and so has had time for all
// earlier input.
func (b *bench) visitLoops() {
	for range runtime.GOMAXPROCS(0) {
		c := b.dial()
		c.send(getRoot)
		c.expect("lean", "/ ")
		_ = c.Close()
	}
}

// awaitHandOvers returns when the server has no connection left. It forgets one only after net/http
// has accepted it, and a shutdown before that closes it if it is idle.
func (b *bench) awaitHandOvers() {
	for left := 1; left > 0; time.Sleep(time.Millisecond) {
		b.lean.mu.Lock()
		left = len(b.lean.conns)
		b.lean.mu.Unlock()
	}
}

// beginShutdown starts a graceful shutdown without waiting for its end.
func (b *bench) beginShutdown() error {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return b.lean.Shutdown(ctx)
}

func TestAPipelineIsSubmittedTogetherAndAnsweredInOrder(t *testing.T) {
	inEachMode(t, func(t *testing.T, mode ioMode) {
		b, rounds := startManual(t, mode)
		c := b.dial()
		c.send(pipelineOf("/s", "a", "b", "c"))
		r := (<-rounds).expect(t, "a+b+c")
		for _, i := range []int{2, 0, 1} {
			r[i].Completion.Complete()
			b.visitLoops()
		}
		c.expectEchoes("/s", "a", "b", "c")
	})
}

func TestOtherRequestsWaitForAPipeline(t *testing.T) {
	inEachMode(t, func(t *testing.T, mode ioMode) {
		b, rounds := startManual(t, mode)
		c := b.dial()
		c.send(pipelineOf("/s", "a", "b") + pipelineOf("/t", "c", "decline", "d") + getRoot)
		for i, want := range []string{"a+b", "c", "d", "late"} {
			r := (<-rounds).expect(t, want)
			if i == 0 {
				c.send(echoing("/s", "late"))
			}
			if b.visitLoops(); len(rounds) > 0 {
				t.Fatalf("a request was submitted while %q was in progress", want)
			}
			r.complete()
		}
		c.expectEchoes("/s", "a", "b")
		c.expectEchoes("/t", "c")
		if response, body := c.receive("POST"); body != "/t decline" || response.Header.Get("Declined") != "" {
			t.Errorf("the declined request got %q, %v", body, response.Header)
		}
		c.expectEchoes("/t", "d")
		c.expect("lean", "/ ")
		c.expectEchoes("/s", "late")
	})
}

func TestPipelinesAreLimited(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // one loop
	b, rounds := startManual(t, withPoller)
	for range 2 { // the second pass finds all slots free again
		var held []round
		followers := 0
		for range maxPipelined/(maxPipeline-1) + 2 {
			b.dial().send(strings.Repeat(echoing("/s", ""), maxPipeline+1))
			r := <-rounds
			if want := 1 + min(maxPipeline-1, maxPipelined-followers); len(r) != want {
				t.Fatalf("connection %d: %d requests in progress, want %d", len(held), len(r), want)
			}
			held, followers = append(held, r), followers+len(r)-1
		}
		for _, r := range held {
			r.complete()
			for done := len(r); done <= maxPipeline; done += len(r) {
				r = <-rounds
				r.complete()
			}
		}
		b.visitLoops()
	}
}

// Requests of all sizes cross the ends of buffers, and move between the loop, its workers and
// net/http.
func TestLongPipelinesStayInOrder(t *testing.T) {
	const count = 600
	body := func(i int) string { return fmt.Sprint(i, strings.Repeat("x", (maxBody+10)>>(i%17))) }
	inEachMode(t, func(t *testing.T, mode ioMode) {
		b := loopSetup{mode: mode, handler: echo, submit: round.completeConcurrently,
			declines: func(r async.Request) bool { return len(r.Body)%7 == 0 }}.start(t)
		c := b.dial()
		go func() {
			for i := range count {
				c.send(echoing("/s", body(i)))
			}
		}()
		for i := range count {
			if _, got := c.receive("POST"); got != "/s "+body(i) {
				t.Fatalf("response %d: %.20q", i, got)
			}
		}
	})
}

// Which handler gets a request that arrives in two parts depends on the pause. The next one is on
// the loop again.
func TestARequestInTwoParts(t *testing.T) {
	inEachMode(t, func(t *testing.T, mode ioMode) {
		c := loopSetup{mode: mode, handler: echo, submit: round.complete}.start(t).dial()
		split := echoing("/s", "split")
		for cut := range len(split) {
			c.send(echoing("/s", "whole") + split[:cut])
			c.expectEchoes("/s", "whole")
			c.send(split[cut:])
			if _, body := c.receive("POST"); body != "/s split" {
				t.Fatalf("cut at %d: %q", cut, body)
			}
		}
	})
}

func TestALateBodyLeavesTheLoop(t *testing.T) {
	inEachMode(t, func(t *testing.T, mode ioMode) {
		g := blockingHandler{make(chan *http.Request, 2), make(chan struct{})}
		close(g.leave)
		c := loopSetup{mode: mode, handler: g.serve, submit: round.complete}.start(t).dial()
		c.send(strings.TrimSuffix(echoing("/s", "late"), "te"))
		<-g.entered
		c.send("te" + echoing("/s", "next"))
		c.expect("lean", "/s late")
		c.expectEchoes("/s", "next")
	})
}

func TestAClientThatDoesNotReadDelaysOnlyItself(t *testing.T) {
	large := strings.Repeat("x", 16<<20) // more than the socket buffers hold
	inEachMode(t, func(t *testing.T, mode ioMode) {
		b, rounds := startManual(t, mode)
		c := b.dial()
		c.send(pipelineOf("/s", "a", "b") + echoing("/t", "c"))
		r := <-rounds
		r[0].Body = []byte(large)
		for _, p := range r { // the second response meets a full socket
			p.Completion.Complete()
			b.visitLoops()
		}
		if len(rounds) > 0 {
			t.Fatal("a further request was taken while responses were unsent")
		}
		c.expectEchoes("/s", large, "b")
		(<-rounds).expect(t, "c").complete()
		c.expectEchoes("/t", "c")
	})
}

func TestAHalfClosedConnectionGetsItsResponses(t *testing.T) {
	inEachMode(t, func(t *testing.T, mode ioMode) {
		b := loopSetup{mode: mode, handler: echo, submit: round.completeConcurrently}.start(t)
		for range 50 { // the end of the stream comes with the requests, or after them
			c := b.dial()
			c.send(pipelineOf("/s", "a", "b") + echoing("/t", "c"))
			_ = c.CloseWrite()
			c.expectEchoes("/s", "a", "b")
			c.expectEchoes("/t", "c")
			c.expectEnd()
		}
	})
}

func TestRespondIsCalledWithoutAConnection(t *testing.T) {
	inEachMode(t, func(t *testing.T, mode ioMode) {
		for _, end := range []func(*bench, *client){
			func(_ *bench, c *client) { _, _ = c.SetLinger(0), c.Close() },
			func(b *bench, _ *client) { _ = b.lean.Close() },
		} {
			b, rounds := startManual(t, mode)
			c := b.dial()
			c.send(pipelineOf("/s", "a", "b", "c"))
			r := (<-rounds).expect(t, "a+b+c")
			end(b, c)
			for _, p := range r {
				responded := make(chan struct{})
				p.handler = func(http.ResponseWriter, *http.Request) { close(responded) }
				p.Completion.Complete()
				<-responded
			}
		}
	})
}

func TestEvictionTakesOnlyIdleConnections(t *testing.T) {
	for _, mode := range []ioMode{withPoller, withoutPoller} {
		rounds := make(chan round, 1)
		var limit atomic.Int32
		limit.Store(1 << 20)
		b := loopSetup{mode: mode, handler: echo, submit: func(r round) { rounds <- r },
			limits: conns.Options{Max: func() int { return int(limit.Load()) }}}.start(t)
		busy, idle := b.dial(), b.dial()
		busy.send(echoing("/s", "a"))
		held := <-rounds
		idle.send(echoing("/s", "b"))
		r := <-rounds
		ctx := r[0].HTTP.Context()
		r.complete()
		idle.expectEchoes("/s", "b")
		limit.Store(2)
		for ctx.Err() == nil { // until the loop has released the evicted connection
			speak(b.dial())
		}
		idle.expectEnd()
		held.complete()
		busy.expectEchoes("/s", "a")
	}
}

func TestShutdownAnswersAllSubmittedRequests(t *testing.T) {
	inEachMode(t, func(t *testing.T, mode ioMode) {
		b, rounds := startManual(t, mode)
		c := b.dial()
		c.send(pipelineOf("/s", "a", "b", "c") + echoing("/t", "never"))
		r := <-rounds
		r[:1].complete()
		if b.beginShutdown() == nil {
			t.Error("Shutdown did not wait for the pipeline")
		}
		r[1:].complete()
		for _, want := range []string{"/s a", "/s b", "/s c"} {
			if response, body := c.receive("POST"); body != want || response.Close != (want == "/s c") {
				t.Errorf("%q with close %v, want %q", body, response.Close, want)
			}
		}
		if c.expectEnd(); len(rounds) > 0 {
			t.Error("a request was submitted after the last response")
		}
	})
}

func TestAPanicInRespondClosesOnlyItsConnection(t *testing.T) {
	inEachMode(t, func(t *testing.T, mode ioMode) {
		b, rounds := startManual(t, mode)
		c := b.dial()
		c.send(pipelineOf("/s", "a", "b", "c"))
		r, released := <-rounds, make(chan struct{})
		r[1].handler = func(http.ResponseWriter, *http.Request) { panic("test") }
		r[2].handler = func(http.ResponseWriter, *http.Request) { close(released) }
		r.complete()
		c.expectEchoes("/s", "a")
		c.expectEnd() // the client would take the third response for the second
		<-released
		b.visitLoops()
	})
}

func TestAPanicInPrepareDeclines(t *testing.T) {
	c := loopSetup{mode: withPoller, handler: echo, submit: round.complete,
		declines: func(r async.Request) bool { return r.Body[0] == 0 }}.start(t).dial()
	c.send(pipelineOf("/s", "a", "", "c")) // the empty body has no first byte
	c.expectEchoes("/s", "a")
	c.expect("lean", "/s ")
	c.expectEchoes("/s", "c")
}

func TestConnectionsAndAppendsTakeNoGoroutines(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("no poller")
	}
	const count = 100
	b, rounds := startManual(t, withPoller)
	b.visitLoops()
	before := runtime.NumGoroutine()
	for range count {
		b.dial() // sends nothing
		idle, busy := b.dial(), b.dial()
		idle.send(echoing("/s", "a"))
		(<-rounds).complete()
		idle.expectEchoes("/s", "a")
		busy.send(echoing("/s", "b"))
		defer (<-rounds).complete()
	}
	if more := runtime.NumGoroutine() - before; more > count/10 {
		t.Errorf("%d more goroutines for %d connections", more, 3*count)
	}
}

// A lost wake-up makes this test hang.
func TestCompletionsAndInputWakeTheLoop(t *testing.T) {
	inEachMode(t, func(t *testing.T, mode ioMode) {
		b := loopSetup{mode: mode, handler: echo, submit: round.completeConcurrently}.start(t)
		var clients sync.WaitGroup
		for i := range 3 {
			c := b.dial()
			clients.Go(func() {
				// The last client ends alone, with no other input to wake the loop.
				for range 300 << i {
					c.send(echoing("/s", "a"))
					c.expectEchoes("/s", "a")
				}
			})
		}
		clients.Wait()
	})
}

func TestReclaim(t *testing.T) {
	inEachMode(t, func(t *testing.T, mode ioMode) {
		b, rounds := startManual(t, mode)
		c := b.dial()
		for range 3 {
			c.send(chunked("/s", "x"))
			c.expect("net/http", "/s x")
			for request, want := range map[string]string{getRoot: "/ ", echoing("/s", ""): "/s ", echoing("/%73", "x"): "/s x"} {
				c.send(request)
				c.expect("net/http", want)
			}
			c.send(pipelineOf("/s", "a", "b"))
			(<-rounds).expect(t, "a+b").complete()
			c.expectEchoes("/s", "a", "b")
		}
		c.send(chunked("/s", "x"))
		c.expect("net/http", "/s x")
		b.awaitHandOvers()
		if err := b.lean.Shutdown(t.Context()); err != nil {
			t.Fatal(err)
		}
		c.send(echoing("/s", "no loop is left"))
		c.expect("net/http", "/s no loop is left")
	})
}
