//go:build invariants

package invariants

import (
	"sync"
	"sync/atomic"
)

// Enabled reports whether the build has the tag "invariants".
const Enabled = true

var marks sync.Map // name to *atomic.Int64

// Mark counts that a rare path was reached.
func Mark(name string) {
	count, ok := marks.Load(name)
	if !ok {
		count, _ = marks.LoadOrStore(name, new(atomic.Int64))
	}
	count.(*atomic.Int64).Add(1)
}

// Marks returns how often this process has reached each mark.
func Marks() map[string]int {
	counts := make(map[string]int)
	for name, count := range marks.Range {
		counts[name.(string)] = int(count.(*atomic.Int64).Load())
	}
	return counts
}
