package changes

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"ursula/core/subscription/wake"
)

// TestKeysCoverWhatPatternsSelect draws patterns and paths of few segments, so that many match.
func TestKeysCoverWhatPatternsSelect(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	draw := func(segments ...string) string {
		drawn := make([]string, 1+rng.IntN(4))
		for i := range drawn {
			drawn[i] = segments[rng.IntN(len(segments))]
		}
		return strings.Join(drawn, "/")
	}
	selected, others := 0, 0
	for range 20_000 {
		pattern, path := draw("a", "b", "*", "**"), draw("a", "b")
		keys := keysOf([]string{"z", pattern})
		covered := false
		for key := range keysFor(path) {
			covered = covered || slices.Contains(keys, key)
		}
		switch selects := (wake.Config{Pattern: pattern}).Selects(path); {
		case selects && !covered:
			t.Fatalf("%s selects %s, and the keys do not cover it", pattern, path)
		case selects:
			selected++
		case !covered:
			others++
		}
	}
	if selected < 1000 || others < 1000 {
		t.Errorf("%d paths were selected, %d others were not covered", selected, others)
	}
}
