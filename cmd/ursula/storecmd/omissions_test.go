package storecmd

import (
	"strings"
	"testing"
	"time"

	"ursula/core/cold/manifest"
)

func TestOmissionsNameTheGroups(t *testing.T) {
	roots := map[int]*manifest.Root{
		0: {Applied: 5}, 1: {Applied: 5}, 2: {Applied: 9}, 3: {Applied: 5}, 4: {Applied: 5}, 5: {Applied: 5, Epoch: 1}, 7: {Applied: 5},
	}
	beat := &manifest.Heartbeat{Groups: []manifest.GroupStatus{
		{Applied: 5, Confirmed: 7, Saved: true},
		{Applied: 5, Confirmed: 6},
		{Applied: 5, Confirmed: 8, New: true}, // a checkpoint has followed
		{Applied: 5, New: true},
		{Applied: 5, Confirmed: 5, Age: 60_000},
		{Applied: 5, Confirmed: 5},
		{Confirmed: 1}, // a child without a root
	}}
	var out strings.Builder
	printOmissions(&out, roots, len(beat.Groups), beat, 4*time.Second)
	for _, want := range []string{"groups [1 3 6] may lack", "unknown whether the checkpoints of the groups [4 5 7]", "the last 4s"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("want %q in:\n%s", want, &out)
		}
	}
	out.Reset()
	printOmissions(&out, map[int]*manifest.Root{0: {Stopped: true}, 1: {}}, 2, new(manifest.Heartbeat), time.Hour)
	if !strings.Contains(out.String(), "unknown whether the checkpoints of the groups [1] ") {
		t.Errorf("without a heartbeat:\n%s", &out)
	}
}
