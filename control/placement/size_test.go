package placement_test

import (
	"testing"

	"ursula/control/membership"
	"ursula/control/placement"
	"ursula/core/base/feature"
)

const (
	maxStreams = 250_000
	tib        = 1 << 40
)

// sizeSplit sends the report of a node with one group to the planner, and returns the reason for a split, or "".
func sizeSplit(t *testing.T, featureVersion uint64, load placement.Load) (why string, status placement.Status) {
	t.Helper()
	encoded, err := placement.Report{Led: []placement.Led{{Term: 1, Settled: true, Voters: []string{"a"}, Load: load}}}.Encode()
	if err != nil {
		t.Fatal(err)
	}
	report, err := placement.DecodeReport(encoded)
	if err != nil {
		t.Fatal(err)
	}
	members := membership.List{Groups: 1, Decided: featureVersion, Members: []membership.Member{{ID: "a", State: membership.Active}}}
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
		"spread bytes":                  {placement.Census{Streams: jobs(1, 99), Bytes: jobs(9, tib)}, true, ""},
		"bytes of few streams":          {placement.Census{Streams: jobs(1, 98), Bytes: jobs(9, tib)}, false, ""},
		"bytes of one key":              {placement.Census{Streams: jobs(1, 99), Bytes: jobs(tib, 9)}, false, "acme/jobs"},
		"one key, but spread bytes":     {placement.Census{Streams: jobs(n+1, 99), Bytes: jobs(9, tib)}, true, ""},
		"spread, but bytes of one key":  {placement.Census{Streams: jobs(9, n), Bytes: jobs(tib, 9)}, true, ""},
		"objects shared with a sibling": {placement.Census{Streams: jobs(1, 999), Bytes: jobs(9, tib/2)}, false, ""},
	} {
		streams := c.census.Streams.Total
		why, status := sizeSplit(t, feature.LargeGroups, placement.Load{Streams: streams, Bytes: 2 * tib, Verdict: c.census.Judge(streams)})
		if key := status.Groups[0].DominantKey; (why != "") != c.split || key != c.key {
			t.Errorf("%s: split because %q, dominant key %q", name, why, key)
		}
		if _, _, steps := placement.Forecast(status.Input()); c.key != "" && len(steps) > 0 {
			t.Errorf("%s: the forecast has %v", name, steps)
		}
	}
}

// Leaders of release 0.7 take no census.
func TestASplitWaitsForACensusFromFeatureVersion7On(t *testing.T) {
	for version, want := range map[uint64]string{feature.Workers: "it has 20000000 streams", feature.LargeGroups: ""} {
		if why, _ := sizeSplit(t, version, placement.Load{Streams: 20_000_000}); why != want {
			t.Errorf("feature version %d: split because %q, want %q", version, why, want)
		}
	}
}
