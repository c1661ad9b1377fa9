package sim

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"testing"
	"time"

	"ursula/control/admin"
)

// TestFloorWithADistantNode confirms what docs/operate/members.md says about a third node that is
// far from the other two.
func TestFloorWithADistantNode(t *testing.T) {
	const trip, sync = 2 * time.Millisecond, time.Millisecond
	for _, c := range []struct {
		distance time.Duration
		slow     bool
	}{{12 * time.Millisecond, false}, {35 * time.Millisecond, false}, {70 * time.Millisecond, true}} {
		t.Run(c.distance.String(), func(t *testing.T) {
			p := floorPlan(sync)
			p.Edges = 0
			playFloor(t, p, trip, func(f *floor) {
				near, far := f.Nodes()[0], f.Nodes()[2]
				var names []string // a stream of each group
				for i := 0; len(names) < 3; i++ {
					if name := fmt.Sprint("s", i); p.StartsIn(uint32(len(names)), name) {
						names = append(names, name)
						f.do(near, http.MethodPut, "/v1/stream/"+name, "")
					}
				}
				// expect lets the leaders settle, and times appends at the group's leader and at a
				// near node.
				expect := func(when string, groups int) {
					time.Sleep(time.Minute)
					var led int
					var atLeader, atNear time.Duration
					for _, name := range names {
						leader, _ := f.serversOf(name)
						if leader == far {
							led++
						}
						atLeader, atNear = max(atLeader, f.medianAppend(leader, name)), max(atNear, f.medianAppend(near, name))
					}
					f.Report("a third node %v away, %s: it leads %d of 3 groups; the slowest group's append takes %v at its leader, and %v at a near node",
						c.distance, when, led, atLeader, atNear)
					if led != groups || (groups > 0) != (atLeader >= c.distance) || (groups > 0) != (atNear > 2*trip+sync) {
						f.Fail(fmt.Errorf("%s, the distant node leads %d groups, want %d; appends take %v and %v", when, led, groups, atLeader, atNear))
					}
				}
				f.network.add(rule{lag: (c.distance - trip) / 2, match: f.linksOf(far)})
				if c.slow {
					expect("where it counts as slow", 0)
					return
				}
				expect("by default", 1)

				list, err := f.change("drain", far, func(ctx context.Context, a *admin.Client) (uint64, error) { return a.Drain(ctx, far.ID) })
				f.must(err)
				f.must(f.Await(admin.Drained(far.ID, list)))
				for _, n := range f.Nodes() {
					n.Stop()
					n.Start()
					f.must(n.AwaitReady(context.Background()))
				}
				expect("drained, and after restarts", 0)
				f.must(f.AwaitHealthy())

				// The drained node still votes, and every append now needs it.
				f.Nodes()[1].Kill()
				time.Sleep(time.Minute)
				f.must(f.leads(far, false))
				took := f.medianAppend(near, names[0])
				f.Report("a third node %v away, drained, while a near node is down: an append takes %v", c.distance, took)
				if took != c.distance+sync {
					f.Fail(fmt.Errorf("without a near node, an append takes %v", took))
				}
			})
		})
	}
}

func (f *floor) medianAppend(to *Server, name string) time.Duration {
	var times []time.Duration
	for range 5 {
		time.Sleep(237 * time.Millisecond)
		times = append(times, timed(func() { f.do(to, http.MethodPost, "/v1/stream/"+name, "1") }))
	}
	slices.Sort(times)
	return times[2].Round(100 * time.Microsecond)
}
