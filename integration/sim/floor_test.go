package sim

import (
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"
)

// The TestFloor tests compare latencies with the physical floor, in round trips between servers (R)
// and syncs (S). Code takes no virtual time, and clients are next to the server that they call.
// `make bench PARTS=floor` prints their figures.

// steps is a latency in units of R and S.
type steps struct{ trips, syncs float64 }

func (s steps) String() string { return fmt.Sprintf("%g R + %g S", s.trips, s.syncs) }

// With these times, a latency of fewer than 20 syncs has only one reading in steps.
const (
	countedTrip = 8 * time.Millisecond
	countedSync = countedTrip / 2 / 20
)

func stepsOf(d time.Duration) steps {
	d = d.Round(countedSync)
	return steps{float64(d/(countedTrip/2)) / 2, float64(d % (countedTrip / 2) / countedSync)}
}

// floorPlan is three nodes with three groups and an edge, whose syncs take an exact time.
func floorPlan(sync time.Duration) Plan {
	p := scenePlan(3)
	p.Edges, p.Config.Groups, p.Config.SSERotate = 1, 3, time.Hour
	p.NetworkLatency, p.SyncLatency, p.ExactSyncs = time.Nanosecond, sync, true
	return p
}

// floor is a healthy cluster whose servers are one round trip apart.
type floor struct {
	*scene
	client *http.Client
}

// playFloor runs a scenario once the leaders have spread over the nodes.
func playFloor(t *testing.T, p Plan, trip time.Duration, scenario func(*floor)) {
	play(t, p, func(s *scene) {
		s.network.add(rule{lag: trip / 2, match: func(from, to netip.Addr) bool {
			return from != to && from != s.clients.ip && to != s.clients.ip
		}})
		s.must(s.AwaitHealthy())
		time.Sleep(time.Minute)
		f := &floor{scene: s, client: s.Client()}
		f.client.Transport.(*http.Transport).MaxIdleConnsPerHost = 1000
		defer f.client.CloseIdleConnections()
		scenario(f)
	})
}

// serversOf returns the leader and a follower of the group of a stream in the built-in bucket.
func (f *floor) serversOf(name string) (leader, follower *Server) {
	nodes := f.Nodes()
	status, err := f.status(nodes[0])
	f.must(err)
	for id, group := range status.Groups {
		if i := slices.IndexFunc(nodes, func(n *Server) bool { return n.ID == group.Leader }); i >= 0 && f.Plan.StartsIn(uint32(id), name) {
			return nodes[i], nodes[(i+1)%len(nodes)]
		}
	}
	f.must(fmt.Errorf("the group of %s has no leader", name))
	return nil, nil
}

// send makes a request with a JSON body, and fails unless it succeeds. headers has names and values
// in turn. Any goroutine may call it.
func (f *floor) send(to *Server, method, path, body string, headers ...string) (http.Header, []byte, error) {
	r, err := http.NewRequest(method, to.URL()+path, strings.NewReader(body))
	if err != nil {
		return nil, nil, err
	}
	r.Header.Set("Content-Type", "application/json")
	for pair := range slices.Chunk(headers, 2) {
		r.Header.Set(pair[0], pair[1])
	}
	response, err := f.client.Do(r)
	if err != nil {
		return nil, nil, err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode >= http.StatusMultipleChoices {
		err = fmt.Errorf("%s %s: %d %s", method, path, response.StatusCode, text)
	}
	return response.Header, text, err
}

// do is send for the scenario's own goroutine.
func (f *floor) do(to *Server, method, path, body string, headers ...string) (http.Header, []byte) {
	header, text, err := f.send(to, method, path, body, headers...)
	f.must(err)
	return header, text
}

// count measures an operation 15 times on an idle cluster, and requires that the median is within a
// limit. The median hides a try that opens a connection or waits behind background work. It also
// hides one whose concurrent reads do not share a confirmation: they rely on runtime.Gosched, which
// returns at once in one of 61 scheduling rounds.
func (f *floor) count(what string, limit steps, measure func(try int) time.Duration) {
	var times []time.Duration
	for try := range 15 {
		time.Sleep(237 * time.Millisecond) // not in step with any timer
		times = append(times, measure(try))
	}
	slices.Sort(times)
	got := stepsOf(times[len(times)/2])
	f.Report("%s: %v", what, got)
	if got.trips > limit.trips || got.syncs > limit.syncs {
		f.Fail(fmt.Errorf("%s takes %v (%v), want at most %v", what, got, times, limit))
	}
}

func timed(operation func()) time.Duration {
	began := time.Now()
	operation()
	return time.Since(began)
}

func TestFloorOfAnIdleAppend(t *testing.T) {
	playFloor(t, floorPlan(countedSync), countedTrip, func(f *floor) {
		leader, follower := f.serversOf("s")
		f.do(leader, http.MethodPut, "/v1/stream/s", "")
		appendAt := func(s *Server) func(int) time.Duration {
			return func(int) time.Duration { return timed(func() { f.do(s, http.MethodPost, "/v1/stream/s", "1") }) }
		}
		f.count("an append at the leader", steps{1, 1}, appendAt(leader))
		f.count("an append at a follower", steps{2, 1}, appendAt(follower))
		f.count("an append at an edge", steps{2, 1}, appendAt(f.Edges()[0]))
	})
}
