package sim

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// nameBeside returns a name with a prefix in the group of a stream.
func (f *floor) nameBeside(stream, prefix string) string {
	for i := 0; ; i++ {
		name := fmt.Sprint(prefix, "-", i)
		for id := range uint32(f.Plan.Config.Groups) {
			if f.Plan.StartsIn(id, stream) && f.Plan.StartsIn(id, name) {
				return name
			}
		}
	}
}

func TestFloorOfAFork(t *testing.T) {
	playFloor(t, floorPlan(countedSync), countedTrip, func(f *floor) {
		leader, follower := f.serversOf("s")
		f.do(leader, http.MethodPut, "/v1/stream/s", "1")
		forkAt := func(s *Server) func(int) time.Duration {
			return func(try int) time.Duration {
				path := "/v1/stream/" + f.nameBeside("s", fmt.Sprint(s.ID, "-", try))
				return timed(func() { f.do(s, http.MethodPut, path, "", "Stream-Forked-From", "/v1/stream/s") })
			}
		}
		f.count("a fork within a group, at the leader", steps{4, 3}, forkAt(leader))
		f.count("a fork within a group, at a follower", steps{7, 3}, forkAt(follower))
		f.count("a fork within a group, at an edge", steps{9, 3}, forkAt(f.Edges()[0]))
	})
}

func TestFloorOfALargeAppend(t *testing.T) {
	playFloor(t, floorPlan(countedSync), countedTrip, func(f *floor) {
		leader, _ := f.serversOf("s")
		f.do(leader, http.MethodPut, "/v1/stream/s", "")
		body := `"` + strings.Repeat("x", 70_000) + `"`
		f.count("an append of 70 kB at the leader", steps{1, 2}, func(int) time.Duration {
			return timed(func() { f.do(leader, http.MethodPost, "/v1/stream/s", body) })
		})
	})
}

// No server waits for the large body of an append that is certain to fail.
func TestALargeAppendIsRefusedBeforeItsBody(t *testing.T) {
	playFloor(t, floorPlan(countedSync), countedTrip, func(f *floor) {
		f.do(f.Nodes()[0], http.MethodPut, "/v1/stream/closed", "", "Stream-Closed", "true")
		for _, s := range slices.Concat(f.Nodes(), f.Edges()) {
			for name, want := range map[string]int{"missing": http.StatusNotFound, "closed": http.StatusConflict} {
				body, sender := io.Pipe()
				giveUp := time.AfterFunc(time.Second, func() { _ = sender.Close() })
				r, err := http.NewRequest(http.MethodPost, s.URL()+"/v1/stream/"+name, body)
				f.must(err)
				r.ContentLength = 70_000
				r.Header.Set("Content-Type", "application/json")
				response, err := f.client.Do(r)
				f.must(err)
				if early := giveUp.Stop(); !early || response.StatusCode != want {
					f.Fail(fmt.Errorf("%s at %s: status %d, early: %v", name, s.ID, response.StatusCode, early))
				}
				f.must(errors.Join(sender.Close(), response.Body.Close()))
			}
		}
	})
}

// pollers follow the stream s at the edge with long-polls.
type pollers struct {
	*floor
	polls     atomic.Int64 // how many have been answered
	delivered chan struct{}
	count     int
}

// withPollers runs a scenario while clients poll. After each response, they pause for times that
// are spread evenly up to spread, as clients at different distances do.
func withPollers(t *testing.T, count int, spread time.Duration, scenario func(*pollers)) {
	plan := floorPlan(countedSync)
	plan.Config.LongPollTimeout = 5 * time.Second
	playFloor(t, plan, countedTrip, func(f *floor) {
		leader, _ := f.serversOf("s")
		created, _ := f.do(leader, http.MethodPut, "/v1/stream/s", "")
		p := &pollers{floor: f, delivered: make(chan struct{}, 100*count), count: count}
		var running sync.WaitGroup
		for i := range count {
			running.Go(func() { p.poll(created.Get("Stream-Next-Offset"), spread*time.Duration(i)/time.Duration(count)) })
		}
		defer running.Wait()
		defer f.do(leader, http.MethodPost, "/v1/stream/s", "", "Stream-Closed", "true")
		for range 2 { // the edge learns the tail
			time.Sleep(time.Second)
			p.deliver(leader)
		}
		scenario(p)
	})
}

func (p *pollers) poll(offset string, pause time.Duration) {
	for {
		header, body, err := p.send(p.Edges()[0], http.MethodGet, "/v1/stream/s?live=long-poll&offset="+offset, "")
		if err != nil {
			p.Fail(err)
			return
		}
		if header.Get("Stream-Closed") != "" {
			return
		}
		p.polls.Add(1)
		if len(body) > 0 {
			p.delivered <- struct{}{}
		}
		offset = header.Get("Stream-Next-Offset")
		time.Sleep(pause)
	}
}

// deliver appends a message, and waits until all pollers have it.
func (p *pollers) deliver(leader *Server) {
	p.do(leader, http.MethodPost, "/v1/stream/s", "1")
	for range p.count {
		select {
		case <-p.delivered:
		case <-time.After(time.Minute):
			p.must(errors.New("a poller did not get the message"))
		}
	}
}

// calls returns how many calls with queries the edge makes during an operation.
func (f *floor) calls(operation func()) float64 {
	total := func() (calls float64) {
		_, metrics, err := f.admin(f.Edges()[0], "/metrics")
		f.must(err)
		_, value, _ := strings.Cut(string(metrics), "\nursula_edge_query_calls_total ")
		_, err = fmt.Sscan(value, &calls)
		f.must(err)
		return calls
	}
	before := total()
	operation()
	return total() - before
}

func (p *pollers) atMost(what string, got, limit float64) {
	p.Report("calls to nodes for %s: %.2f", what, got)
	if got > limit {
		p.Fail(fmt.Errorf("%s takes %.2f calls to nodes, want at most %g", what, got, limit))
	}
}

// The feed reads the stream when a sync overtakes an event, so the first ten appends may not do.
func TestEventsReachAnEdgeWithoutACall(t *testing.T) {
	playFloor(t, floorPlan(countedSync), time.Millisecond, func(f *floor) {
		ctx, writer := context.Background(), f.scene.client(f.Nodes()[0])
		f.succeed(writer.Create(ctx, "s", nil))
		tail, err := f.scene.client(f.Edges()[0]).Follow(ctx, "s", "-1")
		f.must(err)
		defer tail.Close()
		deliverTen := func() {
			for range 10 {
				f.succeed(writer.Append(ctx, "s", []byte("x")))
				for delivered := false; !delivered; {
					batch, err := tail.Next()
					f.must(err)
					delivered = len(batch.Data) > 0
				}
			}
		}
		for range 10 {
			if f.calls(deliverTen) == 0 {
				return
			}
		}
		f.Fail(errors.New("the edge never delivered ten appends in a row without a call to a node"))
	})
}

func TestFloorOfALongPollAtAnEdge(t *testing.T) {
	for _, c := range []struct {
		who    string
		count  int
		spread time.Duration
		// The limits are calls for an idle poll, and for an append after a short and a long pause.
		// They leave room for the read that the feed makes when a sync overtakes an event.
		idle, busy, quiet float64
	}{
		{"one client", 1, 0, 1.25, 1.5, 1.5},
		{"50 clients", 50, 50 * time.Millisecond, 0.05, 1.5, 1.5},
	} {
		t.Run(c.who, func(t *testing.T) {
			withPollers(t, c.count, c.spread, func(p *pollers) {
				leader, _ := p.serversOf("s")
				p.floor.count("delivery by long-poll at an edge to "+c.who, steps{2.5, 1}, func(int) time.Duration {
					time.Sleep(c.spread)
					return timed(func() { p.deliver(leader) })
				})
				perAppend := func(pause time.Duration) float64 {
					const appends = 10
					round := func() { p.deliver(leader); time.Sleep(pause) }
					time.Sleep(pause)
					round()
					return p.calls(func() {
						for range appends {
							round()
						}
					}) / appends
				}
				p.atMost("an append every 60 ms, polled by "+c.who, perAppend(60*time.Millisecond), c.busy)
				p.atMost("an append every second, polled by "+c.who, perAppend(time.Second), c.quiet)
				before := p.polls.Load()
				calls := p.calls(func() { time.Sleep(4 * p.Plan.Config.LongPollTimeout) })
				p.atMost("an idle poll of "+c.who, calls/float64(p.polls.Load()-before), c.idle)
			})
		})
	}
}

// TestFloorOfScatteredLongPolls has clients that return at any time, and still share their reads.
func TestFloorOfScatteredLongPolls(t *testing.T) {
	withPollers(t, 50, 2*time.Second, func(p *pollers) {
		leader, _ := p.serversOf("s")
		const appends = 6
		const pause = 2237 * time.Millisecond // all have returned, and none has timed out
		round := func() { p.deliver(leader); time.Sleep(pause) }
		time.Sleep(pause)
		round()
		p.atMost("an append, polled by 50 scattered clients", p.calls(func() {
			for range appends {
				round()
			}
		})/appends, 2.5)
		before := p.polls.Load()
		calls := p.calls(func() { time.Sleep(8 * p.Plan.Config.LongPollTimeout) })
		p.atMost("an idle poll of 50 scattered clients", calls/float64(p.polls.Load()-before), 0.1)
	})
}
