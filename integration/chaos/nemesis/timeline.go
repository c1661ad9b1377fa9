// Package nemesis plans what befalls a cluster, and does it.
//
// It owns the faults and the timeline, which is a value that follows from a seed and
// can be printed before, after and beside what happened. There are lanes that go on
// side by side, one for processes, one for the network, one for disks, one for the store of
// cold objects; within a lane a fault is undone before the next one begins.
//
// It does not know what clients do meanwhile nor what is right.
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
	"ursula/integration/harness"
)

// Event is one fault: from when to when, and whom it hits. Times are since the
// timeline began.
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

// Skew is how far the clocks of two nodes are apart at most. A clock that was set stays
// as it is.
func (t Timeline) Skew() time.Duration {
	var low, high time.Duration
	for _, e := range t {
		low, high = min(low, e.Skew), max(high, e.Skew)
	}
	return high - low
}

// Faults last from shortest to longest, with pauses up to rest between them: some are
// over before an election timeout, some take several. A full disk is noticed only when
// what was prepared is written.
const (
	shortest = 100 * time.Millisecond
	longest  = 3 * time.Second
	rest     = 1500 * time.Millisecond
	noticed  = 2 * time.Second
)

// Stage is what can suffer. One node alone has no network to suffer from.
type Stage struct {
	Nodes int
	Turns int  // of the nodes, the last, that leave and join meanwhile: of the faults here, only the network's hit them
	Edges int  // processes and the network suffer around them as around nodes
	Disks bool // each node has a small one of its own
	Store bool // the nodes share one for cold objects
}

// Plan draws a timeline of about that length.
func Plan(seed uint64, stage Stage, length time.Duration) Timeline {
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
		timeline = append(timeline, stage.lane(random, []Fault{Fill}, stage.staying(), length, noticed)...)
	}
	if stage.Store {
		timeline = append(timeline, stage.lane(random, ofStores(), stage.Nodes, length, noticed)...)
	}
	slices.SortStableFunc(timeline, func(a, b Event) int { return cmp.Compare(a.From, b.From) })
	return timeline
}

// staying is how many of the nodes, the first, are members all the time.
func (s Stage) staying() int { return s.Nodes - s.Turns }

// lane draws faults of the first so many of nodes and edges, one after the other.
func (s Stage) lane(random *rand.Rand, faults []Fault, victims int, length, least time.Duration) Timeline {
	var events Timeline
	for at := between(random, 0, rest); at < length; {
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
		at = e.To + between(random, shortest, rest)
	}
	return events
}

func between(random *rand.Rand, low, high time.Duration) time.Duration {
	return low + time.Duration(random.Int64N(int64(high-low)))
}

// Spell is when a fault was surely there: from when it had been done until it was about
// to be undone.
type Spell struct {
	Event
	Began, Ended time.Time
}

// moment is the begin or the end of an event.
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

// Run carries the timeline out, in the test's goroutine, and returns when its last
// fault is undone, ctx is done, or a node has died by itself. Faults may be
// left standing in the last two cases: see cluster.Recover. It returns what was done
// and undone.
func (t Timeline) Run(ctx context.Context, c *cluster.Cluster) (done []Spell, err error) {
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
			done = append(done, Spell{m.of, began[m.of], before})
		}
	}
	return done, c.Died()
}
