// Package nemesis plans faults and injects them into a cluster.
//
// A seed determines the timeline, which is a printable value. It has concurrent lanes for
// processes, the network, disks and the object store. Within a lane, each fault ends before the
// next begins.
//
// The package is independent of the workload and of the checks.
package nemesis

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"ursula/integration/cluster"
	"ursula/integration/lib/harness"
)

// Event is a fault with its interval and target. Times are relative to the start of the timeline.
type Event struct {
	From, To time.Duration
	Fault    Fault
	Node     int // 0 for faults of the store; edges come after the nodes
	Other    int // the other end for faults of a pair
	Skew     time.Duration
}

func (e Event) String() string {
	return fmt.Sprintf("%6s to %6s  %v", e.From.Round(time.Millisecond), e.To.Round(time.Millisecond), e.what())
}

func (e Event) what() string {
	switch {
	case e.Fault.pair():
		return fmt.Sprintf("%s %d-%d", e.Fault, e.Node, e.Other)
	case e.Fault.OfStore():
		return string(e.Fault)
	case e.Fault == Skew:
		return fmt.Sprintf("%s %d by %v", e.Fault, e.Node, e.Skew)
	}
	return fmt.Sprintf("%s %d", e.Fault, e.Node)
}

// Timeline is the faults of one history in the order in which they begin.
type Timeline []Event

func (t Timeline) String() string {
	var text strings.Builder
	for _, event := range t {
		fmt.Fprintln(&text, event)
	}
	return text.String()
}

// Skew returns the largest difference between two nodes' clocks. A clock keeps its offset after the
// event.
func (t Timeline) Skew() time.Duration {
	var low, high time.Duration
	for _, e := range t {
		low, high = min(low, e.Skew), max(high, e.Skew)
	}
	return high - low
}

// A fault lasts its lane's minimum plus up to longest, so some end within an election timeout and
// others span several. Disk and store faults have a larger minimum; a node notices a full disk only
// when its preallocated space is used up.
const (
	shortest             = 100 * time.Millisecond
	longest              = 3 * time.Second
	longestPause         = 1500 * time.Millisecond
	shortestStorageFault = 2 * time.Second
)

// Topology describes the cluster for which faults are planned. A single node gets no network
// faults.
type Topology struct {
	Nodes int
	Turns int  // the last Turns nodes take part in a Turnover, and get only network faults
	Edges int  // edges get process and network faults
	Disks bool // each node has its own small disk
	Store bool // the nodes share an object store
}

// Plan returns a random timeline of about the given length.
func Plan(seed uint64, stage Topology, length time.Duration) Timeline {
	random := rand.New(rand.NewPCG(seed, 0))
	timeline := stage.lane(random, ofProcesses(stage.Nodes), stage.staying()+stage.Edges, length, shortest)
	for i := range timeline {
		if timeline[i].Node > stage.staying() {
			timeline[i].Node += stage.Turns // an edge
		}
	}
	if stage.Nodes > 1 {
		timeline = append(timeline, stage.lane(random, ofNetwork(), stage.Nodes+stage.Edges, length, shortest)...)
	}
	if stage.Disks {
		timeline = append(timeline, stage.lane(random, []Fault{Fill}, stage.staying(), length, shortestStorageFault)...)
	}
	if stage.Store {
		timeline = append(timeline, stage.lane(random, ofStores(), stage.Nodes, length, shortestStorageFault)...)
	}
	slices.SortStableFunc(timeline, func(a, b Event) int { return cmp.Compare(a.From, b.From) })
	return timeline
}

// staying returns the number of nodes that remain members throughout. They have the lowest ids.
func (s Topology) staying() int { return s.Nodes - s.Turns }

// lane returns consecutive random faults for targets numbered from 1 to victims.
func (s Topology) lane(random *rand.Rand, faults []Fault, victims int, length, least time.Duration) Timeline {
	var events Timeline
	for at := between(random, 0, longestPause); at < length; {
		e := Event{From: at, To: min(at+between(random, least, least+longest), length), Node: 1 + random.IntN(victims)}
		e.Fault = faults[random.IntN(len(faults))]
		if e.Fault.pair() {
			e.Other = 1 + (e.Node+random.IntN(s.Nodes-1))%s.Nodes // always a node
		}
		if e.Fault.OfStore() {
			e.Node = 0
		}
		if e.Fault == Skew {
			e.Skew = skews()[random.IntN(len(skews()))]
		}
		events = append(events, e)
		at = e.To + between(random, shortest, longestPause)
	}
	return events
}

func between(random *rand.Rand, low, high time.Duration) time.Duration {
	return low + time.Duration(random.Int64N(int64(high-low)))
}

// Interval is the interval in which a fault was certainly active: from after its injection until
// before its removal.
type Interval struct {
	Event
	Began, Ended time.Time
}

// moment is the start or end of an event.
type moment struct {
	at     time.Duration
	do     func(*cluster.Cluster) error
	of     Event
	begins bool
}

func (t Timeline) moments() []moment {
	var list []moment
	for _, e := range t {
		list = append(list, moment{e.From, e.begin, e, true}, moment{e.To, e.end, e, false})
	}
	slices.SortStableFunc(list, func(a, b moment) int { return cmp.Compare(a.at, b.at) })
	return list
}

// Run executes the timeline in the test's goroutine, and returns the faults that it injected and
// removed. It stops early if ctx is done or a node exits unexpectedly. Faults may then remain
// active; see cluster.Recover.
func (t Timeline) Run(ctx context.Context, c *cluster.Cluster) (done []Interval, err error) {
	begin := time.Now()
	began := map[Event]time.Time{}
	for _, m := range t.moments() {
		if !harness.Sleep(ctx, time.Until(begin.Add(m.at))) {
			return done, nil
		}
		if err := c.Died(); err != nil {
			return done, fmt.Errorf("%w, before %v", err, m.of)
		}
		before := time.Now()
		if err := m.do(c); err != nil {
			return done, fmt.Errorf("%v: %w", m.of, err)
		}
		if m.begins {
			began[m.of] = time.Now()
		} else {
			done = append(done, Interval{m.of, began[m.of], before})
		}
	}
	return done, c.Died()
}
