package placement_test

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"ursula/control/membership"
	"ursula/control/placement"
	"ursula/integration/lib/testtier"
)

// A cluster grows from three nodes in three zones to fifty. Meanwhile nodes are lost: some come
// back, some are replaced. Every change is compared with what it takes at least: all replicas of a
// node that is lost have to go elsewhere, and a new node has to get nine tenths of its share.
func TestAYearOfJoinsLossesAndRepairs(t *testing.T) {
	testtier.Slow(t)
	y := newYear(t, 1000)
	for len(y.view.Nodes) < 50 {
		y.add(t)
		for range y.rng.IntN(3) {
			lost := y.rng.IntN(len(y.view.Nodes))
			y.lose(t, lost)
			if y.rng.IntN(2) == 0 {
				y.repair(t, lost)
			} else {
				y.view.Nodes = slices.Delete(y.view.Nodes, lost, lost+1)
				y.add(t)
			}
		}
	}
	t.Logf("%d replicas were made, and %d are the least", y.moves, y.least)
	if float64(y.moves) > 1.2*float64(y.least) {
		t.Errorf("%d replicas were made, and %d had been enough", y.moves, y.least)
	}
}

type year struct {
	cluster
	rng          *rand.Rand
	ids          int // given to nodes
	moves, least int // replicas that were made, and had to be
	even         int // groups by which a node may be off its share, beside a tenth
}

func newYear(t testing.TB, groups int) *year {
	y := &year{rng: rand.New(rand.NewPCG(1, 2)), even: 1}
	y.view = placement.Input{Replicas: 3, Shared: true}
	around := func(mean, spread float64) float64 { return mean * math.Exp(spread*y.rng.NormFloat64()) }
	for g := range groups {
		size := around(1, 0.7)
		y.view.Groups = append(y.view.Groups, placement.GroupLoad{
			ID: uint32(g), Settled: true, Voters: []string{"1", "2", "3"},
			Bytes: int64(around(size*1e11, 0.3)), Streams: int64(around(1e5, 0.3)), Appends: around(size*1000, 0.5),
		})
	}
	for range 3 {
		y.join()
	}
	return y
}

// join adds a node to the smallest zone.
func (y *year) join() placement.Node {
	y.ids++
	n := placement.Node{ID: fmt.Sprint(y.ids), Zone: "a", State: membership.Active, Ready: true}
	for _, zone := range []string{"b", "c"} {
		if len(y.zone(zone)) < len(y.zone(n.Zone)) {
			n.Zone = zone
		}
	}
	y.view.Nodes = append(y.view.Nodes, n)
	return n
}

// zone returns the living nodes of a zone.
func (y *year) zone(name string) (nodes []placement.Node) {
	for _, n := range y.view.Nodes {
		if n.Zone == name && n.Ready {
			nodes = append(nodes, n)
		}
	}
	return nodes
}

func (y *year) add(t *testing.T) { y.fill(t, y.join()) }

func (y *year) lose(t *testing.T, n int) {
	y.view.Nodes[n].Ready, y.view.Nodes[n].Gone = false, true
	if len(y.view.Nodes) > 3 {
		y.least += y.replicas(y.view.Nodes[n].ID)
	}
	y.change(t)
}

func (y *year) repair(t *testing.T, n int) {
	y.view.Nodes[n].Ready, y.view.Nodes[n].Gone = true, false
	y.fill(t, y.view.Nodes[n])
}

// fill gives a node its share. Each zone has one replica of each group.
func (y *year) fill(t *testing.T, n placement.Node) {
	share := float64(len(y.view.Groups)) / float64(len(y.zone(n.Zone)))
	y.least += max(0, int(0.9*share)-y.replicas(n.ID))
	y.change(t)
}

func (y *year) replicas(id string) (n int) {
	for _, nodes := range y.now.Groups {
		if slices.Contains(nodes, id) {
			n++
		}
	}
	return n
}

// checkReplicas fails if a group has fewer than two nodes that answer, at any step: one at a time
// is lost.
func (y *year) checkReplicas(t *testing.T) {
	ready := map[string]bool{}
	for _, n := range y.view.Nodes {
		ready[n.ID] = n.Ready
	}
	for g, nodes := range y.now.Groups {
		answer := 0
		for _, id := range nodes {
			if ready[id] {
				answer++
			}
		}
		if answer < 2 {
			t.Fatalf("group %d is on %v, of which %d answer", g, nodes, answer)
		}
	}
}

func (y *year) change(t *testing.T) {
	y.stepped = func() { y.checkReplicas(t) }
	y.moves += y.settle(t)
	zones := 0
	for _, zone := range []string{"a", "b", "c"} {
		zones += min(1, len(y.zone(zone)))
	}
	for g, nodes := range y.now.Groups {
		in := map[string]bool{}
		for _, n := range y.view.Nodes {
			if n.Ready && slices.Contains(nodes, n.ID) {
				in[n.Zone] = true
			}
		}
		if len(in) < zones {
			t.Fatalf("group %d is on %v, which are in %d of %d zones", g, nodes, len(in), zones)
		}
	}
	if zones == 3 {
		y.checkShares(t)
	}
}

// checkShares fails if the share of a node in anything is off by more than a tenth, and by more
// than a few groups could make even.
func (y *year) checkShares(t *testing.T) {
	for kind, amount := range map[string]func(placement.GroupLoad) float64{
		"groups":  func(placement.GroupLoad) float64 { return 1 },
		"bytes":   func(g placement.GroupLoad) float64 { return float64(g.Bytes) },
		"streams": func(g placement.GroupLoad) float64 { return float64(g.Streams) },
		"appends": func(g placement.GroupLoad) float64 { return g.Appends },
	} {
		has, largest := map[string]float64{}, 0.0
		for _, g := range y.view.Groups {
			for _, id := range y.now.Of(g.ID, ids(3)) {
				has[id] += amount(g)
			}
			largest = max(largest, amount(g))
		}
		for _, n := range y.view.Nodes {
			due := 0.0
			for _, other := range y.zone(n.Zone) {
				due += has[other.ID] / float64(len(y.zone(n.Zone)))
			}
			if off := math.Abs(has[n.ID] - due); n.Ready && off > 0.1*due+float64(y.even)*largest {
				t.Fatalf("node %s of %d has %.2f of its share of %s", n.ID, len(y.view.Nodes), has[n.ID]/due, kind)
			}
		}
	}
}

// A cluster begins with three nodes and six groups, and grows to thirty nodes and six times as many
// streams. Its groups split on the way: there are always about four for each node, and none is too
// large. With so few groups it takes more moves to make shares even than with a thousand.
func TestAYearOfGrowthAndSplits(t *testing.T) {
	testtier.Slow(t)
	y := newYear(t, 6)
	y.even = 2
	for g := range y.view.Groups {
		y.view.Groups[g].Slots = 1 << 16 / 6
	}
	for len(y.view.Nodes) < 30 {
		y.add(t)
		y.divide(t)
		for g := range y.view.Groups {
			y.view.Groups[g].Streams += y.view.Groups[g].Streams / 15
		}
		y.divide(t)
	}
	t.Logf("%d replicas were made, and %d are the least; %d groups", y.moves, y.least, len(y.view.Groups))
	if float64(y.moves) > 2.5*float64(y.least) {
		t.Errorf("%d replicas were made, and %d had been enough", y.moves, y.least)
	}
}

// divide splits groups and moves them until nothing is left to do.
func (y *year) divide(t *testing.T) {
	for due := true; due; {
		y.change(t)
		var split placement.Split
		if split, due = placement.NextSplit(y.view, y.now); due {
			y.view = y.view.AfterSplit(split)
		}
	}
	with := 0.0
	for _, g := range y.view.Groups {
		if g.Streams > maxStreams {
			t.Errorf("group %d has %d streams", g.ID, g.Streams)
		}
		if g.Slots > 0 {
			with++
		}
	}
	if nodes := len(y.view.Nodes); y.now.Groups != nil && (with < 3.6*float64(nodes) || y.view.Groups[0].Slots > 0) {
		t.Errorf("%d nodes have %v groups, and group 0 has %d slots", nodes, with, y.view.Groups[0].Slots)
	}
}
