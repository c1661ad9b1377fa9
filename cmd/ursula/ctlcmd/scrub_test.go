package ctlcmd

import (
	"strings"
	"testing"
	"time"

	"ursula/control/admin"
)

func TestAScrubSucceedsOnlyIfNoDigestHasTrimmedBytes(t *testing.T) {
	for want, digests := range map[string]admin.Sample{
		"No file of a node":                  {},
		`digests of trimmed streams: "v1/a"`: {Count: 1, Names: []string{"v1/a"}},
	} {
		var out strings.Builder
		err := printScrub(&out, &admin.ScrubResult{Groups: []admin.GroupScrub{{Done: true, Digests: digests}}})
		if clean := digests.Count == 0; !strings.Contains(out.String(), want) || clean != (err == nil) {
			t.Errorf("%q, %v; want %q", &out, err, want)
		}
	}
}

func TestAScrubClaimsOnlyWhatItKnowsOfVersions(t *testing.T) {
	for want, versions := range map[string][]*bool{
		"no object in the store":        {new(false), new(false)},
		"has versioning, or has had it": {nil, new(true)},
		"nodes [n] cannot tell":         {new(false), nil},
	} {
		var result admin.ScrubResult
		for _, v := range versions {
			result.Nodes = append(result.Nodes, admin.NodeScrub{Node: "n", Done: true, Versions: v})
		}
		var out strings.Builder
		err := printScrub(&out, &result)
		if got := out.String(); err != nil || !strings.Contains(got, want) || strings.Contains(got, "warning") == strings.Contains(got, "no object") {
			t.Errorf("%q, %v; want %q", got, err, want)
		}
	}
}

func TestAScrubThatTimesOutSaysWhereToFindTheCause(t *testing.T) {
	if got := scrubTimedOut(time.Minute).Error(); !strings.Contains(got, "ursula ctl cluster status") {
		t.Errorf("the error is %q", got)
	}
}
