package sim

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// reduceSeed looks for a smaller plan that fails with the same symptom, until ctx ends, and
// describes it. dir has the files of the failure.
func reduceSeed(ctx context.Context, p Plan, dir, symptom string) string {
	// Without the schedule, only the length is reduced.
	schedule, _ := os.ReadFile(filepath.Join(dir, "schedule.txt"))
	var features []string
	for line := range strings.Lines(string(schedule)) {
		if feature, ok := strings.CutPrefix(strings.TrimSpace(line), usesPrefix); ok {
			features = append(features, feature)
		}
	}
	var kept string // the files of the smallest failure
	reduced, left := reduce(p, features, func(p Plan) bool {
		_, dir, err := spawnSeed(ctx, p)
		failed := err != nil && ctx.Err() == nil && symptomOf(err) == symptom
		if failed {
			dir, kept = kept, dir
		}
		os.RemoveAll(dir)
		return failed
	})
	if kept == "" {
		return fmt.Sprintf("seed %d could not be reduced", p.Seed)
	}
	return fmt.Sprintf("seed %d still fails in %v with %d of its %d features: %q\nfiles, and the command in output.txt: %s",
		p.Seed, reduced.Length, len(left), len(features), left, kept)
}

// reduce shortens a failing plan and turns its features off, in ever smaller portions, as long as
// it still fails.
func reduce(p Plan, features []string, fails func(Plan) bool) (reduced Plan, left []string) {
	try := func(candidate Plan) bool {
		failed := fails(candidate)
		if failed {
			p = candidate
		}
		return failed
	}
	for shorter := p; shorter.Length > 10*time.Second; {
		if shorter.Length /= 2; !try(shorter) {
			break
		}
	}
	for size := (len(features) + 1) / 2; size > 0; size /= 2 {
		for at := 0; at < len(features); {
			end, candidate := min(at+size, len(features)), p
			if candidate.Mix.Off = slices.Concat(p.Mix.Off, features[at:end]); try(candidate) {
				features = slices.Concat(features[:at], features[end:])
			} else {
				at = end
			}
		}
	}
	return p, features
}

func TestAFailureIsReducedToWhatItNeeds(t *testing.T) {
	features := strings.Fields("a b c d e f g h i")
	p := Plan{Length: 80 * time.Second, Mix: Mix{On: features}}
	reduced, left := reduce(p, features, func(p Plan) bool {
		return p.Length >= 30*time.Second && p.Mix.Has("c", 2) && p.Mix.Has("h", 2)
	})
	if reduced.Length != 40*time.Second || !slices.Equal(left, []string{"c", "h"}) || reduced.Mix.Has("a", 2) {
		t.Errorf("reduced to %v with %q", reduced.Length, left)
	}
}
