package placement_test

import (
	"testing"

	"ursula/control/membership"
	"ursula/control/placement"
)

const (
	maxStreams = 10_000_000
	gib        = 1 << 30
	tib        = 1 << 40
)

// sizeSplit sends the report of a node with one group to the planner, and returns the reason for a
// split, or "".
func sizeSplit(t *testing.T, load placement.Load) (why string, status placement.Status) {
	t.Helper()
	encoded, err := placement.Report{Led: []placement.Led{{Term: 1, Settled: true, Voters: []string{"a"}, Load: load}}}.Encode()
	if err != nil {
		t.Fatal(err)
	}
	report, err := placement.DecodeReport(encoded)
	if err != nil {
		t.Fatal(err)
	}
	members := membership.List{Groups: 1, Members: []membership.Member{{ID: "a", State: membership.Active}}}
	v := placement.Assemble(members, placement.Slots{Of: []int{1 << 16}}, nil, map[string]placement.Report{"a": report})
	split, _ := placement.NextSplit(v.Input(1, true), placement.Placement{})
	return split.Why, placement.Summarize(members, v)
}

func TestAGroupIsSplitForSizeOnlyIfThatDividesIt(t *testing.T) {
	jobs := func(slot, rest int64) placement.Portion {
		return placement.Portion{Total: slot + rest, Slot: slot, Key: "acme/jobs"}
	}
	const n = maxStreams
	for name, c := range map[string]struct {
		census placement.Census
		split  bool
		key    string
	}{
		"at the threshold":              {placement.Census{Streams: jobs(n, 0)}, false, ""},
		"spread":                        {placement.Census{Streams: jobs(9, n)}, true, ""},
		"one key":                       {placement.Census{Streams: jobs(n+1, 0)}, false, "acme/jobs"},
		"one key and few others":        {placement.Census{Streams: jobs(n, n/4)}, false, "acme/jobs"},
		"one key and many others":       {placement.Census{Streams: jobs(n, n/2)}, true, ""},
		"others at the threshold":       {placement.Census{Streams: jobs(10*n, n)}, false, "acme/jobs"},
		"others above the threshold":    {placement.Census{Streams: jobs(10*n, n+1)}, true, ""},
		"entries at the threshold":      {placement.Census{Streams: jobs(1, 9), EntryBytes: jobs(0, 3*gib)}, false, ""},
		"spread entries":                {placement.Census{Streams: jobs(1, 9), EntryBytes: jobs(9, 3*gib)}, true, ""},
		"entries of one key":            {placement.Census{Streams: jobs(1, 9), EntryBytes: jobs(3*gib, 9)}, false, "acme/jobs"},
		"spread bytes":                  {placement.Census{Streams: jobs(1, 99), Bytes: jobs(9, tib)}, true, ""},
		"bytes of few streams":          {placement.Census{Streams: jobs(1, 98), Bytes: jobs(9, tib)}, false, ""},
		"bytes of one key":              {placement.Census{Streams: jobs(1, 99), Bytes: jobs(tib, 9)}, false, "acme/jobs"},
		"one key, but spread bytes":     {placement.Census{Streams: jobs(n+1, 99), Bytes: jobs(9, tib)}, true, ""},
		"spread, but bytes of one key":  {placement.Census{Streams: jobs(9, n), Bytes: jobs(tib, 9)}, true, ""},
		"objects shared with a sibling": {placement.Census{Streams: jobs(1, 999), Bytes: jobs(9, tib/2)}, false, ""},
	} {
		streams := c.census.Streams.Total
		why, status := sizeSplit(t, placement.Load{Streams: streams, Bytes: 2 * tib, Verdict: c.census.Verdict(streams)})
		if key := status.Groups[0].DominantKey; (why != "") != c.split || key != c.key {
			t.Errorf("%s: split because %q, dominant key %q", name, why, key)
		}
		if _, _, steps := placement.Forecast(status.Input()); c.key != "" && len(steps) > 0 {
			t.Errorf("%s: the forecast has %v", name, steps)
		}
	}
}

func TestASplitWaitsForACensus(t *testing.T) {
	if why, _ := sizeSplit(t, placement.Load{Streams: 20_000_000}); why != "" {
		t.Errorf("split because %q", why)
	}
}

func TestAGroupIsSplitAboveTheThresholdOfStreams(t *testing.T) {
	for _, streams := range []int64{maxStreams, maxStreams + 1} {
		why, status := sizeSplit(t, placement.Load{Streams: streams, Spread: true})
		_, _, forecast := placement.Forecast(status.Input())
		if want := streams > maxStreams; (why != "") != want || (len(forecast) > 0) != want {
			t.Errorf("%d streams: split because %q, forecast %v", streams, why, forecast)
		}
	}
}

// Three nodes get a million streams and 55 GB a day. With two cores, they begin with three groups.
func TestAYearOfStreamsEndsWithFewGroups(t *testing.T) {
	for _, c := range []struct {
		first, last int // groups
		entryBytes  int64
	}{
		{3, 48, 140},
		{3, 48, 283}, // with UUIDs as the name and as the producer
		{3, 48, 420},
		{6, 48, 140},
		{3, 192, 1000},  // with attributes
		{192, 192, 140}, // release 0.7 has split them
	} {
		v := placement.Input{Replicas: 3, Shared: true}
		for _, id := range ids(3) {
			v.Nodes = append(v.Nodes, placement.Node{ID: id, State: membership.Active, Ready: true})
		}
		const slots = 3 << 15
		for id := range c.first {
			v.Groups = append(v.Groups, placement.GroupLoad{ID: uint32(id), Settled: true, Voters: ids(3), Slots: slots / c.first})
		}
		for range 365 {
			for i := range v.Groups {
				g := &v.Groups[i]
				g.Streams += 1e6 * int64(g.Slots) / slots
				g.Bytes += 55e9 * int64(g.Slots) / slots
				g.EntryBytes = g.Streams * c.entryBytes
			}
			v, _, _ = placement.Forecast(v, placement.Placement{})
		}
		if len(v.Groups) != c.last {
			t.Errorf("%d groups with entries of %d bytes became %d, want %d", c.first, c.entryBytes, len(v.Groups), c.last)
		}
	}
}

// Groups that are far below the thresholds still split for added nodes.
func TestAddedNodesNeedNoCensus(t *testing.T) {
	y := newYear(t, 3)
	y.even = 2
	for g := range y.view.Groups {
		y.view.Groups[g].Slots, y.view.Groups[g].KeepWhole = 1<<16/3, true
	}
	y.add(t)
	y.divide(t)
	if len(y.view.Groups) != 25 {
		t.Errorf("four nodes have %d groups", len(y.view.Groups))
	}
}
