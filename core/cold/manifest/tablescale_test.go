package manifest

import (
	"fmt"
	"strings"
	"testing"
)

// Writing 8 GiB would take too long. The test measures how many bytes of the root a few blocks take
// at each scale, and adds up the steps.
func TestTheRootListsALargeGroupWithAnyNames(t *testing.T) {
	entry := make([]byte, 2<<10)
	for _, shared := range []int{10, shortSeparator - 10, 2 * shortSeparator, 3 * shortSeparator} {
		listed, prefix := 0.0, "v1/"+strings.Repeat("n", shared)
		for left := float64(8 << 30); left > 0; {
			w := TableWriter{listed: int(listed)}
			for i := 0; len(w.blocks) < 4 || w.open; i++ {
				w.Add(fmt.Sprintf("%s%06d", prefix, i), entry)
			}
			last := w.table.Blocks[len(w.table.Blocks)-1]
			each := float64(encodedLength(last.First)+blockOverhead) / float64(w.table.Blocks[1].Length)
			if w.Finish(); w.listed < int(listed) {
				t.Fatal("a table's next part begins with small blocks again")
			}
			step := min(left, (listedStep+1)/each)
			left, listed = left-step, listed+step*each
		}
		if listed > MaxRoot/3 {
			t.Errorf("with %d shared bytes, a table of 8 GiB takes %.1f MiB of the root", shared, listed/(1<<20))
		}
	}
}
