package chaos

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"ursula/integration/chaos/clients"
	"ursula/integration/lib/linear"
)

// works are what every history has, because clients do not end before (see clients.Workload).
func works() []string {
	return []string{
		"create", "append", "append of a producer", "close", "delete", "head", "read", "fork",
		forkedDelete,
	}
}

const forkedDelete = "delete of a forked source"

// What a single history may lack.
const (
	expiry       = "end of a TTL"
	bucketCreate = "create of a bucket"
	bucketDelete = "delete of a bucket" // all groups hear of it, which takes long on a busy machine
	transaction  = "transaction"
	publication  = "snapshot"
)

// successes counts what was done for certain, by what it proves something about.
func successes(ops []linear.Op) map[string]int {
	done := map[string]int{}
	for i := range ops {
		o := &ops[i]
		for _, work := range clients.KindsOf(o) {
			done[work]++
		}
	}
	return done
}

// requireWork refuses a history in which some kind of operation never succeeded, or a
// live reader was given nothing.
func requireWork(t *testing.T, h *linear.History) {
	t.Helper()
	for _, what := range idle(h) {
		t.Error(what)
	}
	t.Logf("done: %s", counted(successes(h.Ops)))
}

func idle(h *linear.History) (missing []string) {
	done := successes(h.Ops)
	for _, work := range works() {
		if done[work] == 0 {
			missing = append(missing, fmt.Sprintf("no %s succeeded, so nothing is proved about it", work))
		}
	}
	for _, tail := range h.Tails {
		if len(tail.Sights) == 0 {
			missing = append(missing, fmt.Sprintf("live reader %d of %s was given nothing", tail.Reader, tail.Stream))
		}
	}
	return missing
}

func counted(done map[string]int) string {
	var text []string
	for _, work := range slices.Sorted(maps.Keys(done)) {
		text = append(text, fmt.Sprintf("%d x %s", done[work], work))
	}
	return strings.Join(text, ", ")
}
