package nemesis_test

import (
	"testing"
	"time"

	"ursula/integration/chaos/nemesis"
	"ursula/integration/lib/testtier"
)

const _ = testtier.SlowPackage

const length = 20 * time.Second

var stage = nemesis.Topology{Nodes: 3, Disks: true, Store: true}

// TestTimelineFollowsFromTheSeed also wants two seeds to differ.
func TestTimelineFollowsFromTheSeed(t *testing.T) {
	one, same, other := nemesis.Plan(7, stage, length), nemesis.Plan(7, stage, length), nemesis.Plan(8, stage, length)
	if one.String() != same.String() {
		t.Errorf("one seed, two timelines:\n%v\n%v", one, same)
	}
	if one.String() == other.String() {
		t.Errorf("two seeds, one timeline:\n%v", one)
	}
}

// TestFaultsOfALaneDoNotOverlap looks at many timelines, in which every fault occurs.
func TestFaultsOfALaneDoNotOverlap(t *testing.T) {
	lanes := map[nemesis.Fault]string{
		nemesis.Kill: "process", nemesis.Stop: "process", nemesis.Pause: "process", nemesis.Skew: "process", nemesis.Fill: "disk",
		nemesis.Refuse: "store", nemesis.SlowDown: "store", nemesis.Late: "store", nemesis.LoseAnswers: "store", nemesis.LoseSome: "store",
		nemesis.Truncate: "store",
	}
	seen := map[nemesis.Fault]bool{}
	for seed := range uint64(200) {
		ends := map[string]time.Duration{}
		for _, e := range nemesis.Plan(seed, stage, length) {
			seen[e.Fault] = true
			lane := lanes[e.Fault]
			if e.From < ends[lane] || e.To < e.From || e.To > length {
				t.Fatalf("seed %d: %v", seed, e)
			}
			if e.Node == e.Other != e.Fault.OfStore() || e.Node < 0 || e.Node > 3 || e.Other < 0 || e.Other > 3 {
				t.Fatalf("seed %d: %v", seed, e)
			}
			if (e.Skew != 0) != (e.Fault == nemesis.Skew) {
				t.Fatalf("seed %d: %v by %v", seed, e, e.Skew)
			}
			ends[lane] = e.To
		}
	}
	if want := 20; len(seen) != want {
		t.Errorf("%d faults occur, want %d: %v", len(seen), want, seen)
	}
}

func TestSkewIsBetweenTheFurthestClocks(t *testing.T) {
	timeline := nemesis.Timeline{{Skew: 2 * time.Second}, {}, {Skew: 30 * time.Second}}
	if got := timeline.Skew(); got != 30*time.Second {
		t.Errorf("clocks ahead: %v", got)
	}
	if got := append(timeline, nemesis.Event{Skew: -2 * time.Second}).Skew(); got != 32*time.Second {
		t.Errorf("clocks ahead and behind: %v", got)
	}
}

// TestEdgesSufferAsProcessesAndInTheNetwork wants faults of edges, and none of their disks or
// between two.
func TestEdgesSufferAsProcessesAndInTheNetwork(t *testing.T) {
	seen := map[nemesis.Fault]bool{}
	for seed := range uint64(100) {
		for _, e := range nemesis.Plan(seed, nemesis.Topology{Nodes: 3, Edges: 2, Disks: true, Store: true}, length) {
			if e.Node > 5 || e.Other > 3 || e.Node > 3 && e.Fault == nemesis.Fill {
				t.Fatalf("seed %d: %v", seed, e)
			}
			seen[e.Fault] = seen[e.Fault] || e.Node > 3
		}
	}
	for _, fault := range []nemesis.Fault{nemesis.Kill, nemesis.Pause, nemesis.Isolate, nemesis.Cut} {
		if !seen[fault] {
			t.Errorf("no edge suffers %q", fault)
		}
	}
}

// TestOnlyTheNetworkTouchesMembersThatLeave wants all else to hit the others and the edges.
func TestOnlyTheNetworkTouchesMembersThatLeave(t *testing.T) {
	seen := map[int]bool{}
	for seed := range uint64(100) {
		for _, e := range nemesis.Plan(seed, nemesis.Topology{Nodes: 7, Turns: 2, Edges: 1, Disks: true, Store: true}, length) {
			if seen[e.Node] = true; e.Node > 8 || e.Fault == nemesis.Fill && e.Node > 5 ||
				(e.Fault == nemesis.Kill || e.Fault == nemesis.Pause) && (e.Node == 6 || e.Node == 7) {
				t.Fatalf("seed %d: %v", seed, e)
			}
		}
	}
	for node := 1; node <= 8; node++ {
		if !seen[node] {
			t.Errorf("nothing hits node %d", node)
		}
	}
}

func TestOneNodeHasNoNetwork(t *testing.T) {
	for _, e := range nemesis.Plan(1, nemesis.Topology{Nodes: 1, Disks: true}, length) {
		if e.Fault != nemesis.Kill && e.Fault != nemesis.Stop && e.Fault != nemesis.Pause && e.Fault != nemesis.Fill {
			t.Errorf("one node alone suffers %v", e)
		}
	}
}
